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
    outputs:
      rust: ${{ steps.rust.outputs.version }}
    env:
      STREAMBUS_CI_CACHE: /tmp/streambus-ci
      # Ubuntu has Chromium only as a snap.
      CHROMIUM: google-chrome
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The test of upgrades builds an earlier release.
          fetch-depth: 0
      # For Kubernetes, SeaweedFS, Compose and cargo-deny.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The runner's own compilers and runtimes are older than those that CONTRIBUTING.md lists.
      - uses: actions/setup-go@v7
        with:
          go-version-file: tests/clients/go/go.mod
          cache: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - name: Install GCC, CMake and Maven
        run: |
          tools=$RUNNER_TEMP/tools
          micromamba create -q -y -p "$tools/conda" -c conda-forge gcc_impl_linux-64=16 gxx_impl_linux-64=16 cmake=4.4
          mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$tools"
          mkdir "$tools/bin"
          ln -s "$tools/conda/bin/cmake" "$tools/apache-maven-3.10.3/bin/mvn" "$tools/bin"
          # With its own sysroot, this GCC would not find the system's libraries.
          for name in gcc g++; do
            printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "$tools/conda/bin/x86_64-conda-linux-gnu-$name" \
              >"$tools/bin/$name"
            chmod +x "$tools/bin/$name"
          done
          ln -s gcc "$tools/bin/cc"
          ln -s g++ "$tools/bin/c++"
          echo "$tools/bin" >>"$GITHUB_PATH"
      # A later Clippy has further lints.
      - id: rust
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt,llvm-tools
          rustup default "$version"
          echo "version=$version" >>"$GITHUB_OUTPUT"
      # The night starts without it, which shows a missing installation.
      - if: matrix.part == 'usual'
        uses: actions/cache@v6
        with:
          path: /tmp/streambus-ci
          key: ci-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', '.ci/**', 'tests/clients/**') }}
          restore-keys: ci-${{ steps.rust.outputs.version }}-
      - name: Make room for several builds, and for the benchmarks' files
        if: matrix.part != 'usual'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - name: Let Services reach Pods across a bridge
        if: matrix.part == 'full'
        run: sudo modprobe br_netfilter
      # Root, because .ci/run installs what the machine lacks. A slow disk needs cgroup v1, which the runner lacks.
      - run: |
          case $PART in
            usual) flags=() ;;
            full) flags=(--full --may-skip client-faults) ;;
            *) flags=(--only "$PART") ;;
          esac
          sudo --preserve-env=HOME,JAVA_HOME,STREAMBUS_CI_CACHE,CHROMIUM,GITHUB_STEP_SUMMARY \
            env "PATH=$PATH" bash .ci/run "${flags[@]}"
      # So that the cache and the reports can be saved.
      - if: always()
        run: sudo chown -R "$USER" "$STREAMBUS_CI_CACHE" .
      - if: always() && (matrix.part == 'coverage' || matrix.part == 'benchmarks')
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.part }}
          path: |
            target/benchmarks
            target/coverage/html
            target/coverage/*/coverage.*
  # The job above has the oldest Rust that we support. This one has no lints, which change with Rust.
  newest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    outputs:
      rust: ${{ steps.rust.outputs.version }}
    steps:
      - uses: actions/checkout@v7
      - id: rust
        run: |
          rustup toolchain install stable --profile minimal
          rustup default stable
          echo "version=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      - run: cargo test --locked --no-fail-fast
      - run: cargo check --locked --all-targets --manifest-path k8s/operator/Cargo.toml
  # The one check for a protected branch to require. GitHub would count a skipped one as passed.
  summary:
    if: always()
    needs: [run, newest-rust]
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    env:
      OLDEST: ${{ needs.run.outputs.rust }}
      OLDEST_RESULT: ${{ needs.run.result }}
      NEWEST: ${{ needs.newest-rust.outputs.rust }}
      NEWEST_RESULT: ${{ needs.newest-rust.result }}
    steps:
      - run: |
          tee -a "$GITHUB_STEP_SUMMARY" <<END
          | Rust | Version | Checks | Result |
          |---|---|---|---|
          | oldest | $OLDEST | .ci/run | $OLDEST_RESULT |
          | newest | $NEWEST | cargo test | $NEWEST_RESULT |
          END
          [ "$OLDEST_RESULT $NEWEST_RESULT" = "success success" ]
