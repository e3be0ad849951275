{
  "target_defaults": {
    "cflags_cc": [
      "-std=c++17",
      "-O3",
      "-Wall",
      "-Wextra",
      "-Werror",
      "-fvisibility=hidden"
    ],
    "cflags_cc!": [
      "-fno-exceptions",
      "-std=gnu++17",
      "-std=gnu++20"
    ],
    "libraries": [
      "-lisal",
      "-lpthread",
      "-ldl"
    ]
  },
  "targets": [
    {
      "target_name": "ostraka_io",
      "sources": [
        "addon.cc",
        "codec-exports.cc",
        "loop-meter.cc",
        "process-exports.cc",
        "codec.cc",
        "codec-check.cc",
        "compare.cc",
        "engine.cc",
        "environment.cc",
        "fetch.cc",
        "files.cc",
        "memory.cc",
        "remake.cc",
        "scan.cc",
        "service.cc",
        "shared-memory.cc",
        "stripe.cc",
        "transfer.cc"
      ]
    },
    {
      "target_name": "ostraka_rows",
      "sources": [
        "batch.cc",
        "rows-addon.cc",
        "rows.cc"
      ],
      "include_dirs": [
        "../../node_modules/better-sqlite3/deps/sqlite3"
      ],
      "ldflags": [
        "-Wl,-z,nodelete"
      ]
    }
  ]
}
