"""The problem of stored secrets whose key is missing."""

from peercron.doctor.cluster.problems import finding_of
from peercron.views.problems.unreadable_secrets import note_on_secrets, problem_of_secrets
from tests.core.builders import NOW, cluster


def test_the_doctor_and_a_restore_name_the_same_secrets_and_remedies():
    names = [f"shop/{name}" for name in "abcde"]
    finding = finding_of(cluster("a"), problem_of_secrets("peercron", names, NOW), NOW, NOW)
    assert finding.what.endswith("5 stored secrets: shop/a, shop/b, shop/c and 2 more")
    assert note_on_secrets(names) == f"{finding.what}; {finding.advice}"


def test_a_member_without_scrypt_does_not_advise_another_secret():
    note = note_on_secrets(["shop/dsn"], has_scrypt=False)
    assert ("scrypt" in note, "shop/dsn" in note, "--second-secret-file" in note) == (True, True, False)
