"""`doctor` names the settings that should be equal on all members, and shows no secret."""

from __future__ import annotations

import json
from dataclasses import replace

from peercron.cli.monitoring.setting_differences import setting_differences
from peercron.system.config.fields import FIELDS
from peercron.system.config.settings import load
from peercron.system.config.shared_settings import COMPARED, COPIED, OWN, comparable_values

BEAT = {"beat": "https://watcher.invalid/hush"}


def values(secrets=(b"old",), **flags):
    settings = load({"peers": "127.0.0.1:7400"} | flags, {})
    return comparable_values(replace(settings, secret=secrets[0], second_secret=(*secrets, None)[1]))


def found(witness="", **nodes):
    answers = [{"node": name} | ({"settings": each} if each else {}) for name, each in nodes.items()]
    roles = {name: "witness" if name == witness else "voter" for name in nodes}
    return [
        (each.severity, each.what.partition(", so")[0], each.advice) for each in setting_differences(answers, roles)
    ]


def test_each_setting_is_either_compared_or_copied_or_the_own_of_a_host():
    """Enter a new setting in `shared_settings`."""
    assert sorted([*COMPARED, *COPIED, *OWN]) == sorted(spec.key for spec in FIELDS)


def test_a_member_that_has_a_setting_is_the_model_also_if_most_lack_it():
    assert found(a=values(), b=values(smtp="mail:25", **BEAT), c=values()) == [
        ("warning", "--smtp differs (b: mail:25; a, c: not set)", "start a, c with the --smtp of b"),
        ("warning", "--beat differs (b: value 1; a, c: not set)", "start a, c with the --beat of b"),
    ]


def test_the_majority_is_the_model_and_a_difference_that_may_be_intended_is_a_note():
    assert found(a=values(profile="wan"), b=values(keep_history="1d"), c=values()) == [
        ("warning", "--profile differs (b, c: lan; a: wan)", "start a with --profile lan"),
        (
            "note",
            "--keep-history differs (a, c: 90d; b: 1d)",
            "unless that is intended, start b with --keep-history 90d",
        ),
    ]


def test_a_member_without_the_backup_dir_of_the_others_is_named():
    assert found(a=values(backup_dir="/srv/backup"), d=values()) == [
        (
            "note",
            "--backup-dir differs (a: /srv/backup; d: not set)",
            "unless that is intended, start d with --backup-dir /srv/backup",
        )
    ]


def test_other_spellings_a_witness_and_an_older_release_make_no_difference():
    a, b = (
        values(smtp="smtp://mail", remove_dead_after="24h", **BEAT),
        values(smtp="mail:25", remove_dead_after="1d", **BEAT),
    )
    assert found(a=a, b=b, c=None, w=values(smtp="mail:25"), witness="w") == []


def test_secrets_are_compared_without_being_shown_also_while_the_secret_of_the_cluster_changes():
    given = values(smtp="smtp://me:hush@mail", proxy="http://me:hush@proxy:3128", **BEAT)
    assert "hush" not in json.dumps(given)
    assert given["beat"] != values((b"new",), **BEAT)["beat"]
    nodes = {"a": values(**BEAT), "b": values((b"new",), **BEAT), "c": values((b"new", b"old"), **BEAT)}
    beats = [what for _, what, _ in found(**nodes, d=values(beat="https://watcher.invalid/other")) if "--beat" in what]
    assert beats == ["--beat differs (a, b, c: value 1; d: value 2)"]
