# Linters of `make lint`. What is here finds bugs or holds a rule of the house; what is a matter of taste is left to review.
# An exception in code is `//nolint:name // reason`, for one linter, with the reason.
version: "2"

run:
  timeout: 60m # A first run reads everything, and CI gives it a low priority beside the tests.
  modules-download-mode: readonly

linters:
  default: none
  enable:
    # Bugs.
    - bodyclose # HTTP bodies that are never closed
    - copyloopvar # copies of loop variables that Go 1.22 made needless
    - durationcheck # a duration times a duration
    - errcheck # errors that are dropped
    - errorlint # == and type assertions where errors.Is and errors.As belong, %v where %w does
    - exhaustive # a switch over an enum that has neither all its values nor a default
    - fatcontext # contexts that grow in a loop
    - gocheckcompilerdirectives # misspelt //go: comments, which the compiler ignores
    - gocritic # what the others miss of suspicious code
    - gosec # the checks chosen below
    - govet # everything that vet knows, but for the analyzers named below
    - ineffassign # assignments that nothing reads
    - makezero # append to a slice that was made with a length
    - nilerr # an error that was checked, and nil returned
    - nilnesserr # another error returned than the one that was checked
    - nosprintfhostport # host:port put together by hand, which breaks IPv6
    - reassign # variables of other packages assigned
    - recvcheck # receivers by value and by pointer on one type
    - staticcheck # all its checks
    - unconvert # conversions to the type that it is already
    - unparam # parameters and results that never vary
    - unused # code that nothing reaches
    - wastedassign # assignments that are overwritten unread
    # Rules of the house.
    - errname # sentinels are ErrX, types are XError
    - forbidigo # the calls named below
    - gochecknoinits # init does no work, save in generated files
    - godot # comments are sentences
    - intrange # for i := range n
    - lll # comments of at most 120 columns; golines wraps the code
    - mirror # bytes and strings without a conversion between them
    - misspell
    - modernize # today's idioms of the language and the library
    - nakedret # results are named at the return
    - nolintlint # an exception names its linter and its reason
    - paralleltest # tests run in parallel
    - predeclared # builtins are not shadowed
    - revive # the rules chosen below
    - sloglint # log keys and values
    - thelper # helpers of tests say that they are (their parameter may be called t)
    - tparallel # t.Parallel of a test and of its subtests agree
    - usestdlibvars # http.MethodGet rather than "GET"
    - usetesting # t.Context and t.TempDir rather than their like

  settings:
    thelper:
      test: {first: false, name: true, begin: true}
      tb: {first: false, name: false, begin: false}
    errcheck:
      check-type-assertions: true
    exhaustive:
      # A failing default is how an open enum (one of a newer peer) is handled.
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(print|println)$
          msg: write to a writer that the caller gave, or log with slog
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to a writer that the caller gave, or log with slog
        - pattern: ^log\.
          pkg: ^log$
          msg: log with slog, once, at the outermost owner
        - pattern: ^os\.Exit$
          msg: return an error; only main ends the process
    gocritic:
      enabled-tags: [diagnostic]
      enabled-checks:
        - boolExprSimplify
        - builtinShadow
        - dupImport
        - emptyStringTest
        - equalFold
        - nestingReduce
        - preferFprint
        - typeUnparen
        - unnecessaryBlock
        - yodaStyleExpr
      disabled-checks:
        # Prose that quotes a call is taken for code that was commented out.
        - commentedOutCode
    gosec:
      # The checks that find what review misses. Left out on purpose: G103 (unsafe) and G115 (integer conversion), which are the
      # daily bread of shared memory and wire formats and are covered by fuzzing; G204 (subprocess) and G304 (file path), which are
      # what a node manager is for; G104, which errcheck does better; G101, which takes every name like "secret" for one.
      includes:
        - G102 # listens on all interfaces
        - G108 # profiling endpoint left open
        - G110 # decompression bomb
        - G112 # slow headers
        - G114 # server without timeouts
        - G301 # directory readable by others
        - G302 # chmod readable by others
        - G305 # archive that escapes its directory
        - G306 # file readable by others
        - G401 # weak hashes and ciphers
        - G402 # TLS that does not verify
        - G403 # short keys
        - G404 # guessable randomness; jitter says so in its exception
        - G501 # imports of weak ciphers
        - G502
        - G503
        - G505
    govet:
      enable-all: true
      disable:
        # Fields are ordered for the reader; hot structs have their own measurements.
        - fieldalignment
        # Panics on a slice converted to an array whose type is a parameter (x/tools v0.52.0), and takes the whole run with it.
        - nilness
        # err in an inner scope is idiomatic.
        - shadow
    lll:
      line-length: 120
      tab-width: 4
    nakedret:
      max-func-lines: 0
    nolintlint:
      require-explanation: true
      require-specific: true
    paralleltest:
      # A table whose rows take microseconds gains nothing.
      ignore-missing-subtests: true
    recvcheck:
      # Decoding into a value needs a pointer, while the value itself is passed by value.
      exclusions:
        - "*.Scan"
        - "*.Set"
    revive:
      enable-all-rules: false
      rules:
        - name: atomic
        - name: blank-imports
        - name: bool-literal-in-expr
        - name: constant-logical-expr
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: duplicated-imports
        - name: early-return
          arguments: [preserveScope]
        - name: empty-block
        - name: empty-lines
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
          arguments: [sayRepetitiveInsteadOfStutters]
        - name: identical-branches
        - name: if-return
        - name: increment-decrement
        - name: indent-error-flow
          arguments: [preserveScope]
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: string-of-int
        - name: superfluous-else
          arguments: [preserveScope]
        - name: time-equal
        - name: time-naming
        - name: unconditional-recursion
        - name: unexported-return
        - name: unnecessary-stmt
        - name: unreachable-code
        - name: use-any
        - name: useless-break
        - name: var-declaration
        - name: var-naming
        - name: waitgroup-by-value
    sloglint:
      no-mixed-args: true
      static-msg: true
      key-naming-case: snake
    staticcheck:
      checks:
        - all
        # Whether a comment starts with the name is checked by revive, which also misses it when it is not there.
        - -ST1020
        - -ST1021
        - -ST1022
    unparam:
      check-exported: false

  exclusions:
    generated: strict
    rules:
      # Tests are long tables, write files that anyone may read, pick guessable numbers on purpose, and as helper processes print
      # and exit. Package nodetest has the helpers that the tests of several packages share.
      - path: _test\.go$|^nodemanager/nodetest/
        linters: [forbidigo, gosec, unparam]
      # "Freed: the object is gone." reads better in a list of values than a sentence with a verb would.
      - text: comment on exported const \w+ should be of the form
        linters: [revive]
      # Only prose can always be wrapped. A raw string, a directive or a code block in a comment cannot.
      - source: ^\s*([^/\s]|//\S|//\t)
        linters: [lll]
      # Programs print and end their process.
      - path: ^(cmd|codegen/cmd|examples|tests/bench)/
        linters: [forbidigo]

formatters:
  enable:
    - gofmt
    - golines
  settings:
    golines:
      max-len: 120
      tab-len: 4
      reformat-tags: false
  exclusions:
    generated: strict

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
