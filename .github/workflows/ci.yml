name: ci
on:
  push:
  pull_request:
permissions:
  contents: read
jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      STREAMBUS_CI_CACHE: /tmp/streambus-ci
    steps:
      - uses: actions/checkout@v4
        with:
          # The test of upgrades builds an earlier release.
          fetch-depth: 0
      - id: rust
        run: echo "version=$(rustc -V | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v4
        with:
          path: /tmp/streambus-ci
          key: ci-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', '.ci/**', 'tests/clients/**') }}
          restore-keys: ci-${{ steps.rust.outputs.version }}-
      # Root, because .ci/run installs what the machine lacks.
      - run: sudo --preserve-env=PATH,HOME,STREAMBUS_CI_CACHE bash .ci/run
      # So that the cache can be saved.
      - if: always()
        run: sudo chown -R "$USER" "$STREAMBUS_CI_CACHE"
