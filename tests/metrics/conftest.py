from tests.http_api.conftest import site, start_site

__all__ = ["site", "start_site"]
