{
  "target_defaults": {
    "cflags_cc": [
      "-std=c++17",
      "-O3",
      "-Wall",
      "-Wextra",
      "-fvisibility=hidden"
    ],
    "cflags_cc!": [
      "-fno-exceptions",
      "-std=gnu++17",
      "-std=gnu++20"
    ],
    "include_dirs": [
      "."
    ],
    "libraries": [
      "-lisal",
      "-lpthread",
      "-ldl"
    ]
  },
  "targets": [
    {
      "target_name": "ostraka_chunks",
      "type": "static_library",
      "sources": [
        "content/chunks.cc",
        "content/md5.cc",
        "content/messages.cc"
      ],
      "include_dirs/": [
        ["exclude", "(include/node|/src|/deps/.*)$"]
      ]
    },
    {
      "target_name": "ostraka_io",
      "dependencies": [
        "ostraka_chunks"
      ],
      "libraries": [
        "-lzstd",
        "-lcrypto"
      ],
      "sources": [
        "codec/codec-check.cc",
        "codec/codec.cc",
        "disk/files.cc",
        "disk/transfer.cc",
        "engine/engine.cc",
        "engine/memory.cc",
        "exports/addon.cc",
        "exports/codec-exports.cc",
        "exports/content-exports.cc",
        "exports/entry-exports.cc",
        "exports/environment.cc",
        "exports/process-exports.cc",
        "exports/stripe-exports.cc",
        "exports/worker-exports.cc",
        "process/listening.cc",
        "process/loop-meter.cc",
        "process/service.cc",
        "process/shared-memory.cc",
        "stripe/compare.cc",
        "stripe/fetch.cc",
        "stripe/remake.cc",
        "stripe/scan.cc",
        "stripe/stripe.cc"
      ]
    },
    {
      "target_name": "ostraka_rows",
      "sources": [
        "exports/rows-addon.cc",
        "rows/batch.cc",
        "rows/rows.cc"
      ],
      "ldflags": [
        "-Wl,-z,nodelete"
      ]
    }
  ]
}
