"""The stored secrets that a restore changes."""

from copy import deepcopy

from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.views.restores import secret_changes
from tests.core.apply.administration.test_secrets import ciphertext
from tests.core.builders import NOW, cluster, done


def test_changed_and_deleted_secrets_go_back_new_ones_vanish_and_a_new_encryption_is_no_change():
    state = cluster("a")
    for name in ("kept", "encrypted", "deleted", "changed"):
        done(state, SetSecret("shop", name, ciphertext()))
    snapshot = deepcopy(state)
    for namespace, name in (("shop", "changed"), ("shop", "new"), ("mail", "kept")):
        done(state, SetSecret(namespace, name, ciphertext(2)), NOW + 1)
    done(state, ReencryptSecret("shop", "encrypted", ciphertext(3), ciphertext().nonce), NOW + 1)
    done(state, DeleteSecret("shop", "deleted"), NOW + 1)
    assert secret_changes(state, snapshot) == (["shop/changed", "shop/deleted"], ["mail/kept", "shop/new"])
