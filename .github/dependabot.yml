# Each entry opens one pull request a month, with the versions that are at least a week old.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /examples/postgres, /tools/collector, /tools/gotestsum, /tools/lint, /tools/protoc]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      go: { patterns: ["*"] }

  # tools/python is left out. Its old protoc generates code that runs on every supported version of protobuf.
  - package-ecosystem: npm
    directories: [/clients/typescript, /services/dashboard/web, /tools/buf, /tools/docs]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    versioning-strategy: increase-if-necessary
    groups:
      npm: { patterns: ["*"] }

  - package-ecosystem: uv
    directories: [/clients/python]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    versioning-strategy: increase-if-necessary
    groups:
      python: { patterns: ["*"] }

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      actions: { patterns: ["*"] }
