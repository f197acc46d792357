# The site of the manual. `make docs` builds it into .site, and `make docs-serve` shows it while you write.
site_name: Mobula
site_description: A distributed runtime for Go, Python and TypeScript
docs_dir: ../../docs
site_dir: ../../.site
strict: true
use_directory_urls: false # The pages can also be opened from disk, although the search needs a server.

hooks:
  - hooks.py

extra:
  # Links to source files lead below this address.
  source_url: !ENV [MOBULA_SOURCE_URL, "https://github.com/mobula-dev/mobula/blob/main"]
  # These pages are stored outside docs/. Each key is a path in the repository, and its value is the page's path in the site.
  outside_pages:
    README.md: index.md
    CHANGELOG.md: changelog.md
    CONTRIBUTING.md: contributing.md
    tests/bench/results/README.md: benchmarks/index.md
    tests/bench/results/workloads.md: benchmarks/workloads.md
    tests/bench/results/ai.md: benchmarks/ai.md
    tests/bench/results/python.md: benchmarks/python.md
    tests/bench/results/golang.md: benchmarks/golang.md
    tests/bench/results/typescript.md: benchmarks/typescript.md
    tests/bench/results/polling.md: benchmarks/polling.md
    tests/bench/results/scaling.md: benchmarks/scaling.md
    tests/bench/results/simulation.md: benchmarks/simulation.md
    tests/bench/results/latency.md: benchmarks/latency.md
    tests/bench/results/handles.md: benchmarks/handles.md
    tests/bench/results/durable.md: benchmarks/durable.md
    tests/bench/results/spot.md: benchmarks/spot.md
    tests/bench/results/speculation.md: benchmarks/speculation.md
    tests/bench/results/transfers.md: benchmarks/transfers.md
    tests/bench/results/weights.md: benchmarks/weights.md
    tests/bench/results/network.md: benchmarks/network.md
    tests/bench/results/sharing.md: benchmarks/sharing.md
    tests/bench/results/remote.md: benchmarks/remote.md
    tests/bench/results/submissions.md: benchmarks/submissions.md
    tests/bench/results/autoscaler.md: benchmarks/autoscaler.md
    tests/bench/results/dashboard.md: benchmarks/dashboard.md
    tests/bench/results/data.md: benchmarks/data.md
    tests/bench/results/aggregations.md: benchmarks/aggregations.md
    tests/bench/results/embedding.md: benchmarks/embedding.md
    tests/bench/results/resume.md: benchmarks/resume.md
    tests/bench/results/streams.md: benchmarks/streams.md
    tests/bench/results/train.md: benchmarks/train.md
    tests/bench/results/tune.md: benchmarks/tune.md
    tests/bench/results/serve.md: benchmarks/serve.md
    tests/bench/results/rl.md: benchmarks/rl.md
  # A page that is missing from `nav` is added to the section of its folder, or else to the last of these sections.
  sections:
    adr/: Design decisions
    internals/checklists/: Checklists
    clusters/: Clusters
    concepts/: Concepts
    deploy/: Deploy
    go/: Go
    libraries/: Libraries
    python/: Python
    reference/: Reference
    start/: Get started
    typescript/: TypeScript
    "": Internals

theme:
  name: material
  font: false # The site loads nothing from other hosts.
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.top
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/weather-night, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/weather-sunny, name: Switch to light mode }

validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences:
      relaxed_headers: true # Some blocks begin with "python notest".
  - toc:
      permalink: true
      toc_depth: 4 # The methods of the API pages have this depth.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # Headings get the same anchors as in the repository.

plugins:
  - search
  - redirects:
      # Each key is a page that has moved or was merged. A target has no anchor, because the reader's anchor is appended.
      redirect_maps:
        adr/0004-sole-voter.md: adr/0011-servers-and-shards.md
        adr/0005-hot-path.md: adr/0001-one-lock.md
        adr/0012-leases-without-a-leader.md: adr/0034-the-lease.md
        adr/0016-components.md: adr/0001-one-lock.md
        adr/0018-fencing.md: adr/0018-one-incarnation.md
        adr/0021-http-api.md: adr/0019-dashboard.md
        adr/0033-slow-imports.md: adr/0029-devices.md
        adr/0036-environments-on-other-nodes.md: internals/protocol/nodes.md
        adr/0038-sharing.md: adr/0025-spreading-tasks.md
        adr/0041-time-limits.md: internals/protocol/workers.md
        adr/0042-takeover.md: adr/0022-submissions.md
        clusters/redeploying.md: clusters/services.md
        go/typed-calls.md: concepts/calls-between-languages.md
        internals/scenarios.md: reference/guarantees.md
        python/containers.md: deploy/containers.md
        python/go.md: concepts/calls-between-languages.md
        python/tracing.md: clusters/tracing.md
        reference/changes-0.0.2.md: changelog.md
        reference/changes-0.1.0.md: changelog.md
        reference/changes-0.2.0.md: changelog.md
        reference/commands.md: reference/cli.md
        reference/data-execution.md: reference/data.md
        reference/data-files.md: reference/data.md
        reference/data-ray.md: reference/data.md
        reference/data-tables.md: reference/data.md
        reference/python-actors.md: reference/python-runtime.md
        reference/python-environments.md: reference/python-runtime.md
        reference/python-libraries.md: reference/python.md
        reference/python-objects.md: reference/python-runtime.md
        reference/python-tasks.md: reference/python-runtime.md
        reference/python-util.md: reference/python-runtime.md
        reference/python-workers.md: reference/python-runtime.md
        reference/typescript.md: typescript/reference.md
  - mkdocstrings:
      handlers:
        python:
          paths: [../../clients/python/src]
          options:
            allow_inspection: false # The source is read and never imported, so the libraries' dependencies are not needed.
            filters: ["!^_"]
            merge_init_into_class: true
            separate_signature: true
            show_overloads: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false

nav:
  - Get started:
      - Overview: index.md
      - Contents: README.md
      - start/install.md
      - start/install-release.md
      - start/macos.md
      - start/first-program.md
      - start/ray-program.md
      - start/switch.md
      - start/first-cluster.md
      - start/serve-a-model.md
      - performance.md
      - troubleshooting.md
  - Concepts:
      - concepts/tasks-actors-objects.md
      - concepts/scheduling.md
      - concepts/accelerators.md
      - concepts/ownership-and-memory.md
      - concepts/fault-tolerance.md
      - concepts/actor-state.md
      - concepts/security.md
      - concepts/comparison.md
      - concepts/glossary.md
  - Languages:
      - Python:
          - Overview: python/README.md
          - python/tasks.md
          - python/actors.md
          - python/objects.md
          - python/workers.md
          - python/environments.md
          - python/clusters.md
          - python/util.md
          - python/graphs.md
          - python/typing.md
          - python/testing.md
          - python/interactive.md
      - Go:
          - go/README.md
          - go/codegen.md
          - go/runtime.md
          - go/types.md
      - TypeScript:
          - typescript/README.md
          - typescript/examples.md
          - typescript/reference.md
          - typescript/nextjs.md
      - Calls between languages:
          - concepts/languages.md
          - concepts/calls-between-languages.md
  - Clusters:
      - clusters/operations.md
      - clusters/network.md
      - clusters/maintenance.md
      - clusters/outages.md
      - clusters/failures.md
      - clusters/ray-start.md
      - clusters/jobs.md
      - clusters/long-jobs.md
      - clusters/sharing.md
      - clusters/greedy-work.md
      - clusters/slow-machines.md
      - clusters/remote-drivers.md
      - clusters/services.md
      - clusters/inspecting.md
      - clusters/debugging.md
      - clusters/dashboard.md
      - clusters/tracing.md
  - Deploy:
      - Overview: deploy/index.md
      - deploy/machines.md
      - deploy/containers.md
      - deploy/helm.md
      - KubeRay: deploy/kuberay.md
      - deploy/slurm.md
      - deploy/autoscaling.md
      - deploy/vllm.md
  - Libraries:
      - libraries/data.md
      - libraries/data-files.md
      - libraries/data-tables.md
      - libraries/data-streams.md
      - libraries/data-stream-sinks.md
      - libraries/data-kafka.md
      - libraries/buckets.md
      - libraries/train.md
      - Tune: libraries/tune.md
      - libraries/serve.md
      - libraries/serve-production.md
      - libraries/rl.md
      - libraries/bridge.md
  - Reference:
      - Python:
          - reference/python.md
          - reference/python-runtime.md
          - python/errors.md
          - python/coming-from-ray.md
          - python/tested-packages.md
          - reference/ray-options.md
      - Go and TypeScript:
          - reference/go-annotations.md
          - reference/go-runtime.md
          - reference/go-types.md
          - reference/mobula-gen.md
          - reference/cross-language-calls.md
          - reference/stub-types.md
      - Data:
          - reference/data-api.md
          - reference/data.md
          - reference/buckets.md
      - Other libraries:
          - reference/train-api.md
          - reference/train.md
          - reference/tune-api.md
          - reference/tune.md
          - reference/serve-api.md
          - reference/serve.md
          - reference/rl-api.md
          - reference/rl.md
      - Runtime:
          - reference/options.md
          - reference/limits.md
          - reference/guarantees.md
          - reference/scheduling.md
          - reference/speculation.md
          - reference/placement-groups.md
          - reference/actor-lifetimes.md
          - reference/actor-state.md
          - reference/accelerators.md
          - reference/fair-shares.md
          - reference/worker-limits.md
          - reference/environment.md
      - Commands:
          - reference/cli.md
          - reference/ray-commands.md
          - reference/inspection.md
          - reference/debugger.md
      - Operating a cluster:
          - reference/node.md
          - reference/servers.md
          - reference/leases.md
          - reference/drains-and-backups.md
          - reference/security.md
          - reference/remote-drivers.md
          - reference/autoscaler.md
          - reference/deploy.md
          - reference/metrics.md
          - reference/spans.md
      - HTTP:
          - reference/http-api.md
          - reference/jobs-api.md
          - reference/dashboard-api.md
      - Benchmarks:
          - Overview: benchmarks/index.md
          - benchmarks/workloads.md
          - benchmarks/ai.md
          - benchmarks/python.md
          - benchmarks/golang.md
          - benchmarks/typescript.md
          - benchmarks/polling.md
          - benchmarks/scaling.md
          - benchmarks/simulation.md
          - benchmarks/latency.md
          - benchmarks/handles.md
          - benchmarks/durable.md
          - benchmarks/spot.md
          - benchmarks/speculation.md
          - benchmarks/transfers.md
          - benchmarks/network.md
          - benchmarks/weights.md
          - benchmarks/sharing.md
          - benchmarks/remote.md
          - benchmarks/submissions.md
          - benchmarks/autoscaler.md
          - benchmarks/dashboard.md
          - benchmarks/data.md
          - benchmarks/aggregations.md
          - benchmarks/embedding.md
          - benchmarks/resume.md
          - benchmarks/streams.md
          - benchmarks/train.md
          - benchmarks/tune.md
          - benchmarks/serve.md
          - benchmarks/rl.md
          - internals/scaling.md
      - changelog.md
      - upgrading.md
      - earlier-upgrades.md
  - Internals:
      - ARCHITECTURE.md
      - internals/node-manager.md
      - internals/code-map.md
      - Session protocol:
          - internals/protocol/README.md
          - internals/protocol/submitting.md
          - internals/protocol/objects.md
          - internals/protocol/workers.md
          - internals/protocol/nodes.md
          - internals/protocol/recovery.md
          - internals/protocol/serve.md
          - internals/protocol/remote-drivers.md
      - internals/values.md
      - internals/values-types.md
      - internals/simulator.md
      - Design decisions: []
      - contributing.md
      - internals/testing.md
      - internals/workflows.md
      - Checklists: []
