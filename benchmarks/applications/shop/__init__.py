"""The Django project of `benchmarks.applications.orders`, which deploys a copy of it as the package `shop`."""
