"""Reads the definitions of jobs from the body of a request, as JSON or as the text of a jobs.toml."""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp import web

from peercron.errors import ConfigError, Problem
from peercron.formats.api.jobs import TOML
from peercron.formats.jobspec.jobs_toml import parse_jobs
from peercron.formats.jobspec.parse import JobSpec, read_document
from peercron.formats.jobspec.resources import RESOURCE_TABLES
from peercron.http_api.parsing.json_bodies import json_body
from peercron.http_api.responses.errors import BadRequest
from peercron.system.text.decoding import TextError, decode_text


async def json_or_toml(request: web.Request) -> Any:
    """Return the parsed body. Raises BadRequest if it is not what its content type says."""
    if request.content_type != TOML:
        return await json_body(request)
    try:
        return await asyncio.to_thread(parse_jobs, decode_text(await request.read()))
    except TextError as error:
        raise BadRequest("body", str(error)) from None
    except (ValueError, RecursionError) as error:
        raise BadRequest("body", f"is not TOML: {error}") from None


def only_job(document: Any) -> JobSpec:
    """Return the job of a jobs.toml that has exactly one. Raises ConfigError for any other file."""
    jobs = document.get("jobs") if isinstance(document, dict) else None
    count = len(jobs) if isinstance(jobs, list) else 0
    if count < 2:  # a long file is refused without the time to read it
        if section := next((key for key in RESOURCE_TABLES if isinstance(document, dict) and document.get(key)), ""):
            raise ConfigError([Problem(section, "not allowed in the text of one job; `peercron apply` takes them")])
        specs = read_document(document, may_move=False).specs
        if (count := len(specs)) == 1:
            return specs[0]
    raise ConfigError([Problem("jobs", f"must have exactly one job, not {count}; `peercron apply` takes several")])
