# golangci-lint v2. `make lint` runs it with a pinned version.
#
# A linter is here because it finds bugs or keeps a rule of CONTRIBUTING.md; the
# ones left out are named at the end, with the reason. What even a machine
# without the linter must check is in internal/testing/repocheck.
version: "2"

run:
  tests: true

linters:
  default: none
  enable:
    # bugs
    - asciicheck
    - bidichk
    - bodyclose
    - durationcheck
    - errcheck
    - errorlint
    - fatcontext
    - gocheckcompilerdirectives
    - govet
    - ineffassign
    - makezero
    - nosprintfhostport
    - reassign
    - rowserrcheck
    - sqlclosecheck
    - staticcheck
    - unused
    # habits
    - copyloopvar
    - depguard
    - forbidigo
    - funlen
    - gocognit
    - godot
    - misspell
    - modernize
    - nolintlint
    - revive
    - sloglint
    - unconvert
    - usetesting

  settings:
    depguard:
      # The layers: the same rules as TestLayers in internal/testing/repocheck.
      rules:
        root:
          list-mode: strict
          files: ["${config-path}/*.go", "${config-path}/internal/transport/*.go", "${config-path}/api/**/*.go", "!$test"]
          allow: [$gostd, github.com/entropy-fabric/entropy/api, github.com/entropy-fabric/entropy/internal/retry, github.com/entropy-fabric/entropy/internal/transport, github.com/entropy-fabric/entropy/internal/format/compression, github.com/entropy-fabric/entropy/internal/format/fastjson, github.com/entropy-fabric/entropy/internal/format/joblabel, github.com/entropy-fabric/entropy/internal/format/childkey, github.com/entropy-fabric/entropy/internal/format/jobnotes, github.com/entropy-fabric/entropy/internal/joberror, github.com/entropy-fabric/entropy/internal/format/lossless, github.com/entropy-fabric/entropy/internal/format/patch, github.com/entropy-fabric/entropy/internal/format/reasons, github.com/entropy-fabric/entropy/internal/format/runnerid, github.com/entropy-fabric/entropy/internal/format/sendactor, github.com/entropy-fabric/entropy/internal/format/turnlog]
        actors:
          files: ["**/actors/**/*.go", "!**/examples/**"]
          deny:
            - pkg: github.com/entropy-fabric/entropy/fabric
              desc: only cmd, examples and tests see the wiring
            - pkg: github.com/entropy-fabric/entropy/cluster
              desc: declare a small interface where it is used
            - pkg: github.com/entropy-fabric/entropy/persistence
              desc: declare a small interface where it is used
        cluster:
          files: ["**/cluster/**/*.go"]
          deny:
            - pkg: github.com/entropy-fabric/entropy/fabric
              desc: only cmd, examples and tests see the wiring
            - pkg: github.com/entropy-fabric/entropy/actors
              desc: declare a small interface where it is used
            - pkg: github.com/entropy-fabric/entropy/persistence
              desc: declare a small interface where it is used
        persistence:
          files: ["**/persistence/**/*.go"]
          deny:
            - pkg: github.com/entropy-fabric/entropy/fabric
              desc: only cmd, examples and tests see the wiring
            - pkg: github.com/entropy-fabric/entropy/actors
              desc: declare a small interface where it is used
            - pkg: github.com/entropy-fabric/entropy/cluster
              desc: declare a small interface where it is used
        protoactor:
          files: ["$all", "!**/actors/es/*.go"]
          deny:
            - pkg: github.com/asynkron/protoactor-go
              desc: actors/es is its only wrapper
        nats:
          files: ["$all", "!**/cluster/bus/**/*.go", "!**/cluster/bus/*.go", "!**/cluster/executor/**/*.go", "!**/cluster/executor/*.go"]
          deny:
            - pkg: github.com/nats-io
              desc: NATS is the bus's and the executors'
        sqlite:
          files: ["$all", "!**/persistence/**/*.go"]
          deny:
            - pkg: github.com/mattn/go-sqlite3
              desc: SQLite lives in persistence

    errcheck:
      # Their errors say nothing that the program could act on.
      exclude-functions:
        - (*os.File).Close # of a file that was read, or synced before
        - (io.Closer).Close
        - (io.ReadCloser).Close
        - (net.Listener).Close
        - (net.Conn).Close
        - (hash.Hash).Write # documented to never fail
        - (hash.Hash64).Write
        - (hash.Hash32).Write
        - (*os.Root).Close
        - golang.org/x/sys/unix.Close
        - os.Remove # cleaning up is best effort; what matters is checked where it matters
        - os.RemoveAll
        - (*os.Root).Remove
        - (*net/http.ResponseController).SetReadDeadline # not every connection has deadlines
        - (*net/http.ResponseController).SetWriteDeadline
        - (net/http.ResponseWriter).Write # the client has gone, and is told nothing more
        - (*github.com/nats-io/nats.go.Subscription).Unsubscribe # of a connection that is going to be closed
        - syscall.Kill # the process may be gone already, which is what is wanted
        - golang.org/x/sys/unix.Kill
        - (*os.Process).Signal
        - (*os.Process).Kill
        - (*strings.Builder).WriteString # documented to never fail
        - (*strings.Builder).WriteByte
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln

    errorlint:
      comparison: false # io.Reader says that its EOF is compared with ==

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to the writer that was given; standard output belongs to cmd
        - pattern: ^log\.
          msg: log with the slog.Logger that was given
        - pattern: ^os\.(Getenv|LookupEnv|Environ)$
          msg: the environment is read in cmd

    funlen:
      lines: 70
      statements: -1
      ignore-comments: true

    gocognit:
      min-complexity: 30

    misspell:
      locale: US
      ignore-rules: [colour] # a field that no request has, in a test

    modernize:
      disable: [mapsloop, slicesbackward, stringsbuilder, stringsseq] # shorter by one line, and no clearer

    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: true # a checker that is told more here may be told less in the code

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
          arguments: [disableStutteringCheck]
        - name: increment-decrement
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
        - name: var-declaration

    sloglint:
      no-global: all
      static-msg: true
      key-naming-case: snake

    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: revive says it once per package
        - -QF1001 # De Morgan's form is not always the one that reads better
        - -QF1008 # naming the embedded field says where a method comes from

    usetesting:
      context-background: false # a benchmark's loop and a clean-up outlive the test's context
      os-temp-dir: true
      os-mkdir-temp: false # TestMain has no t, and t.TempDir cannot lie in memory

  exclusions:
    generated: lax
    warn-unused: true
    rules:
      - path: _test\.go
        linters: [funlen, gocognit, errcheck, forbidigo, bodyclose, revive, godot, errorlint]
      - path: ^bench/ # a module of its own, whose programs are other people's servers
        linters: [forbidigo, errcheck, depguard]
      - path: ^(cmd|examples)/
        linters: [forbidigo, errcheck] # what cannot be printed cannot be reported either
      - path: ^actors/worker/(supervisor|internal/step|internal/jobenv|device)/ # a process of its own, with an environment and an output; what the worker's environment hides of its GPUs
        linters: [forbidigo]
      - path: ^(internal/(testing|tools/testrun)|actors/worker/container/containertest|cluster/bus/bustest|persistence/ledger/clickhouse/chdbtest)/ # what runs the tests, and servers for them, as processes of their own
        linters: [forbidigo]
      - path: ^persistence/backup/s3\.go$ # where the S3 server is, by the variables that the AWS tools read
        linters: [forbidigo]
      - path: ^internal/connect/ # what the account has, for programs that name no control plane
        linters: [forbidigo]
      - path: ^cluster/api/ # who asked has gone, and is told nothing more
        linters: [errcheck]
        source: \b(w\.(Write|flush)|CopyN)\(
      - linters: [errcheck] # closing what was read, or synced before
        text: Close` is not checked
      - path: ^cluster/executor/(executortest|builtin)/ # env:NAME is a secret's reference; a conforming program is a process of its own
        linters: [forbidigo]
      - path: ^cluster/executor/executortest/ # its functions are tests
        linters: [errcheck, funlen]
      - path: ^cluster/executor/ # an ACK that is lost brings the order again, and it is known then
        linters: [errcheck]
        source: \bmsg\.(Ack|Nak|InProgress|TermWithReason)\(
      - path: ^entropytest/ # its methods are tests; their comments name requirements
        linters: [godot, errcheck]

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/entropy-fabric/entropy]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

# Left out, and why:
# - wrapcheck: errors are wrapped where context is added, not at every border.
# - gochecknoglobals: tables of constants are globals; mutable ones are found in review.
# - mnd: numbers are named where the name says more than the number.
# - exhaustruct, nonamedreturns, varnamelen, wsl, nlreturn, paralleltest: taste.
# - gosec: its file-permission and integer-conversion findings drown the rest.
# - ireturn, interfacebloat: interfaces are declared by the consumer; Service is large on purpose.
# - err113: errors that cross a process border are *entropy.Error, the others are for logs.
# - unparam: methods of one shape (each command's decide) return what some of them never use.
# - usestdlibvars: 502 says more to most readers than its name.
# - contextcheck, noctx: closing, processes and listeners outlive the call that began them, on purpose.
# - exhaustive: the transition table is complete by a golden test; other switches have a sensible rest.
# - nilerr: an error of the world is often an answer, such as a verdict.
# - gofumpt: gofmt is what every editor has.
