"""peercron job check and job schema: help with job files where there is no cluster, as in editors and hooks of Git."""

from __future__ import annotations

import json

import click

from peercron.cli.jobs.jobs_toml import located_problems, open_files
from peercron.cli.options import PATH, common, options_of
from peercron.cli.output import print_result, print_rows, short_name
from peercron.units import counted


@click.command(
    epilog="""\b
Examples:
  peercron job check jobs.toml
  peercron job check jobs/"""
)
@click.argument("paths", type=PATH, metavar="PATH...", nargs=-1, required=True)
@common()
def check(paths: tuple[str, ...]) -> None:
    """Check job files and directories without a cluster.

    Prints each problem with its file and line, and then exits with 2. Only `peercron plan` can tell whether the files
    fit the cluster, for example whether a pool exists that no file declares.
    """
    from peercron.formats.jobspec.parse import read_document
    from peercron.formats.jobspec.refusals import refuse_cycle

    options = options_of()
    files = open_files(paths, options)
    with located_problems(files, options):
        document = read_document(files.document)
        refuse_cycle(document)
    jobs, names = [spec.key for spec in document.specs], [file.name for file in files.files]
    if options.output == "name":
        print_rows(options, [{"job": short_name(key)} for key in jobs], (), "job")
    else:
        text = f"valid: {counted(len(jobs), 'job')} in {counted(len(names), 'file')}"
        print_result(options, {"jobs": jobs, "files": names}, text)


@click.command(
    epilog="""\b
Example:
  peercron job schema > jobs.schema.json"""
)
@common()
def schema() -> None:
    """Print the JSON Schema of job files, for editors.

    Editors that use taplo take it from a first line `#:schema ./jobs.schema.json`.
    """
    from peercron.formats.api.job_file_schema import job_file_schema

    click.echo(json.dumps(job_file_schema(), indent=1))
