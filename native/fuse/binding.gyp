{
  "targets": [
    {
      "target_name": "ostraka_fuse",
      "sources": ["addon.cc", "channel.cc", "device.cc", "jobs.cc", "mount.cc", "mountpoint-lock.cc"],
      "cflags_cc": ["-std=c++17", "-O3", "-Wall", "-Wextra", "-fvisibility=hidden"],
      "cflags_cc!": ["-fno-exceptions", "-std=gnu++17", "-std=gnu++20"],
      "libraries": ["-lpthread"]
    },
    {
      "target_name": "ostraka-keeper",
      "type": "executable",
      "sources": ["keeper.cc"],
      "cflags_cc": ["-std=c++17", "-O2", "-Wall", "-Wextra"],
      "cflags_cc!": ["-std=gnu++17", "-std=gnu++20"],
      "ldflags": ["-Wl,--as-needed"]
    },
    {
      "target_name": "ostraka-waiter",
      "type": "executable",
      "sources": ["waiter.cc", "block-mount.cc", "sync-relay.cc"],
      "cflags_cc": ["-std=c++17", "-O2", "-Wall", "-Wextra"],
      "cflags_cc!": ["-std=gnu++17", "-std=gnu++20"],
      "ldflags": ["-Wl,--as-needed"],
      "libraries": ["-lpthread"]
    }
  ]
}
