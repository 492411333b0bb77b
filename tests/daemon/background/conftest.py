from tests.daemon.http.conftest import site, start_site

__all__ = ["site", "start_site"]
