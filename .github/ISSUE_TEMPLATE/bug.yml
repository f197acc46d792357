name: Bug report
description: Mobula gives a wrong result, hangs, fails, or differs from Ray.
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately, as SECURITY.md describes. Remove tokens and credentials from everything that you paste.
  - type: textarea
    id: behaviour
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error. If work hangs, include the output of `mobula explain ID`.
    validations:
      required: true
  - type: textarea
    id: program
    attributes:
      label: A small program that shows the problem
      description: Also say how you started the nodes.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Paste the output of `mobula version` and `mobula doctor`. For a cluster, add `mobula list nodes`.
      render: text
    validations:
      required: true
