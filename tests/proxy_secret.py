"""The secret with which a test acts as a sign-in proxy."""

import base64

SECRET = "the secret of the proxy"


def basic(login):
    return f"Basic {base64.b64encode(login.encode()).decode()}"


#: A request that names a user needs this header.
FROM_PROXY = {"Authorization": basic(f"proxy:{SECRET}")}


def proxy_secret_in(folder):
    """Write the secret to a file, and return the value for --proxy-secret-file."""
    (path := folder / "proxy-secret").touch(0o600)
    path.write_text(f"{SECRET}\n")
    return str(path)
