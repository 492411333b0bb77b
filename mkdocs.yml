# The manual as a site: `zensical serve` shows it, and `zensical build` writes it to site/.
site_name: peercron
site_description: Cron that outlives its machines
strict: true
use_directory_urls: false

theme:
  font: false # the site loads nothing from other hosts
  favicon: images/icon.svg
  logo: images/icon.svg
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
  palette:
    - { media: "(prefers-color-scheme)" } # otherwise the browser keeps the colours of the first visit
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: black }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: black }
extra:
  generator: false
extra_css: [site.css]

plugins:
  - search:
      # The default also splits at underscores, so `lost_after` would find each "lost" and "after".
      separator: '[\s\-,:;!=\[\](){}\\"`/$]+|\.(?!\d)'

validation:
  not_found: warn
  anchors: warn

markdown_extensions:
  - tables
  - pymdownx.superfences
  - pymdownx.highlight
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as in the web view of a repository.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

nav:
  - Start:
      - index.md
      - tutorial.md
      - from-cron.md
      - concepts.md
      - is-it-for-you.md
  - Write jobs:
      - jobs.md
      - schedules.md
      - scripts.md
      - retries.md
      - triggers.md
      - flows.md
      - joins.md
      - work-control.md
      - repairs.md
      - logs.md
      - placement.md
      - modes.md
      - many-hosts.md
      - containers.md
      - secrets.md
      - git.md
      - coordination.md
  - Python:
      - python.md
      - calls.md
      - python-tests.md
      - django.md
      - fastapi.md
      - replicas.md
      - from-apscheduler.md
      - from-celery-beat.md
  - Operate:
      - install.md
      - docker.md
      - kubernetes.md
      - access.md
      - teams.md
      - proxies.md
      - members.md
      - workers.md
      - alerts.md
      - dashboard.md
      - monitoring.md
      - troubleshooting.md
      - recovery.md
      - upgrade.md
  - Reference:
      - reference.md
      - reference/job-keys.md
      - guarantees.md
      - reference/limits.md
      - Exact rules:
          - reference/schedule-rules.md
          - reference/run-rules.md
          - reference/crontab-rules.md
          - reference/http-job-rules.md
          - reference/output-rules.md
          - reference/file-rules.md
          - reference/flow-rules.md
          - reference/pool-rules.md
          - reference/mode-rules.md
          - reference/coordination-rules.md
          - reference/alert-rules.md
          - reference/team-rules.md
          - reference/application-rules.md
      - Exact rules of clusters:
          - reference/service-rules.md
          - reference/access-rules.md
          - reference/tls-rules.md
          - reference/member-rules.md
          - reference/worker-rules.md
          - reference/recovery-rules.md
          - reference/kubernetes-rules.md
      - reference/commands.md
      - reference/settings.md
      - HTTP: reference/http.md
      - reference/metrics.md
      - Python API: reference/python-api.md
      - benchmarks.md
      - benchmark-programs.md
      - changes.md
  - Develop:
      - CONTRIBUTING.md
      - architecture.md
      - consensus.md
      - testing.md
      - SECURITY.md
