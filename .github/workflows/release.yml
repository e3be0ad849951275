# Builds and tries the files of a release. .ci/release does the work, so each step can be repeated without GitHub.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The packages contain this Node, and need a glibc at least as new as that of this Debian release.
    container: node:26-bookworm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - run: .ci/release check-tag "$GITHUB_REF_NAME"
      - run: .ci/release packages
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.runner }}
          path: dist/release
          if-no-files-found: error
          retention-days: 1

  image-and-trials:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: dist/release
      - run: .ci/release try-archive
      - run: .ci/release try-deb
      - run: .ci/release image
      - run: .ci/release try-image
      - uses: actions/upload-artifact@v6
        with:
          name: tried-${{ matrix.runner }}
          path: dist/release
          if-no-files-found: error
          retention-days: 1

  checksums:
    needs: image-and-trials
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          pattern: tried-*
          merge-multiple: true
          path: dist/release
      - run: .ci/release checksums
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/release
          if-no-files-found: error
