"""The files of the web page: plain ES modules without a build step or third-party code. A node sends them as written.

    views.js              the first word of each address, and its view
    lib                   requests, polling and events, the address, drawing, the notation of time
    parts                 buttons, dialogs, tables, charts, navigation, palette and keys
    actions               the dialogs that several views open
    home, jobs, job, …    the views

A view has `load`, which reads its data, and `draw`, which returns elements; see `View` in lib/live.js. An action of a
button or a menu declares the scope that it needs; see parts/buttons.js. A button that only changes the view, or that
follows such an action in a dialog, declares nothing.

Types are JSDoc. Those in the namespace `Api` are generated from the OpenAPI description, so the type checker notices a
field that a route lacks. A node reads these files once, so restart it after a change.

    python -m tests.dashboard.javascript --write    # formatter, linter, type checker and unit tests
    python -m tests.dashboard.scene                 # a cluster with jobs, a past and workers, to look at
    PICTURES=/tmp pytest --tier browser             # all tests in Chromium; saves a picture of each view
"""
