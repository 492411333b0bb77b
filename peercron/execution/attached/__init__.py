"""The node's side of the application processes that are attached to it. `embedded.in_process_jobs` is the other side.

Messages are JSON objects with their kind under the key "is". Either side may be of the next release, so keys keep their
meanings, and unknown kinds are ignored.

| kind      | from    | says                                                                                   |
|-----------|---------|----------------------------------------------------------------------------------------|
| declare   | process | its `Declaration`, and the attempts that it holds; the first message of a connection   |
| leaving   | process | it takes no further attempt                                                            |
| describe  | node    | send the definitions of the jobs of these modules; the answer is `described`           |
| run       | node    | start an attempt; the process answers with `begun`, and later with `ended`             |
| report    | node    | repeat `begun` and `ended` of an attempt that the process held when it connected       |
| cancel    | node    | cancel an attempt                                                                      |
| forget    | node    | the log has the attempt's end, so no later node needs its result                       |
| failed    | node    | log a failure that the application has not seen itself                                 |

A process writes the output of its attempts into the node's files itself. So no output is lost while the node restarts.
"""
