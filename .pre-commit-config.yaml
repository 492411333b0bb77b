# The hooks run the tools of the active environment, so they have the versions that the tests use:
#   . .venv/bin/activate && pip install pre-commit && pre-commit install
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      # These two check the whole package, because a change can break a file that imports the changed one.
      - id: mypy
        name: mypy
        entry: mypy
        language: system
        files: ^(peercron/.*\.pyi?|pyproject\.toml)$
        pass_filenames: false
      - id: lint-imports
        name: import contracts
        entry: lint-imports --no-logo
        language: system
        files: ^(peercron/.*\.pyi?|pyproject\.toml)$
        pass_filenames: false
