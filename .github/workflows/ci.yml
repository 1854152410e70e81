name: ci
on:
  push:
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        # Each change gets the usual stages. The night, and a run by hand, get everything.
        part: >-
          ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request')
          && '["usual"]' || '["full", "advisories", "coverage", "benchmarks"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'usual' && 90 || 360 }}
    env:
      STREAMBUS_CI_CACHE: /tmp/streambus-ci
      # Ubuntu has Chromium only as a snap.
      CHROMIUM: google-chrome
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The test of upgrades builds an earlier release.
          fetch-depth: 0
      # For Kubernetes, SeaweedFS, Compose and cargo-deny.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The Go clients need a later Go than the runner has.
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/clients/go/go.mod
          cache: false
      # A later Clippy has further lints.
      - id: rust
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt,llvm-tools
          rustup default "$version"
          echo "version=$version" >>"$GITHUB_OUTPUT"
      # The night starts without it, which shows a missing installation.
      - if: matrix.part == 'usual'
        uses: actions/cache@v4
        with:
          path: /tmp/streambus-ci
          key: ci-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', '.ci/**', 'tests/clients/**') }}
          restore-keys: ci-${{ steps.rust.outputs.version }}-
      - name: Make room for several builds, and for the benchmarks' files
        if: matrix.part != 'usual'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      # Root, because .ci/run installs what the machine lacks. A slow disk needs cgroup v1, which the runner lacks.
      - run: |
          case $PART in
            usual) flags=() ;;
            full) flags=(--full --may-skip client-faults) ;;
            *) flags=(--only "$PART") ;;
          esac
          sudo --preserve-env=HOME,STREAMBUS_CI_CACHE,CHROMIUM env "PATH=$PATH" bash .ci/run "${flags[@]}"
      # So that the cache and the reports can be saved.
      - if: always()
        run: sudo chown -R "$USER" "$STREAMBUS_CI_CACHE" .
      - if: always() && (matrix.part == 'coverage' || matrix.part == 'benchmarks')
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.part }}
          path: |
            target/benchmarks
            target/coverage/html
            target/coverage/*/coverage.*
