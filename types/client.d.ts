// "npm run docs" generates this file from the code. Do not edit it. docs/guides/api.md describes the client.

export declare class AdminClient {
  /** `endpoint` is the console's URL. The server verifies `pool`, which in a cluster chooses the partition. */
  constructor(options: { endpoint: string; token: string; pool?: string | undefined });
  /** Runs an operation. With `task`, long work is answered step by step. @throws AdminError */
  call<Name extends keyof Operations>(
    name: Name,
    request: Operations[Name]['request'],
    options?: { task?: string | undefined; signal?: AbortSignal | undefined },
  ): Promise<Operations[Name]['answer']>;
}

export interface AdminError extends Error {
  /** Such as "ENOENT". It is "ENOTCONN" if the server cannot be reached. */
  readonly code: string;
  readonly hint: string | undefined;
  /** Some refusals have one, such as "name-of-deleted-user". */
  readonly subcode: string | undefined;
}

export interface Operations {
  /** Probe the disks, and report the health and space of the pool. */
  'status': {
    request: Record<string, never>;
    answer: {
      /** STANDARD comes first. This field and the next two are null while the pool is closed. */
      classes?: ReadonlyArray<{
        name: string;
        /** K+M */
        code: string;
        /** off, or zstd:LEVEL */
        compression: string;
        /** The group of disks that holds its data, or null for all disks. */
        group: string | null;
        /** With all disks online and all shards intact. */
        survives: number;
        /** In addition to what is missing now. */
        survives_now: number;
        /** The number of disks that take its new blobs. */
        disks: number;
        /** The size of its blobs, before redundancy. It is null before the first count. */
        stored_bytes: number | null;
        /** Classes that share disks share this space too. */
        free_bytes: number;
        /** The free space rests on the nominal size of a store. */
        free_unknown?: boolean;
      }> | null;
      index?: {
        /** With all disks online and all shards intact. */
        survives: number;
        /** In addition to what is missing now. */
        survives_now: number;
      } | null;
      awaiting_conversion?: {
        files: number;
        /** Data that files share counts once for each. */
        bytes: number;
        /** False if there is more: the queue is too long to count, or the search for such data is still running. */
        complete: boolean;
      } | null;
      pool: string;
      pool_id: string;
      state: "mounted" | "served" | "read-only" | "unmounted" | "dead";
      health: "good" | "degraded" | "endangered" | "failing" | "unknown";
      /** Why the pool is not healthy, the worst problem first. */
      problems: ReadonlyArray<{
        code: "daemon-dead" | "destroyed" | "detached" | "etcd-rolled-back" | "read-only" | "sync-failed" | "no-quorum" | "voter" | "too-few-disks" | "too-little-parity" | "disks-missing" | "disk-offline" | "disk-failed" | "disk-unresponsive" | "disk-read-only" | "store-unsuitable" | "disk-full" | "no-inodes" | "pool-full" | "state-folder" | "blobs-lost" | "blobs-unreadable" | "blobs-endangered" | "index-damaged" | "scrub-damage" | "scrub-late" | "check-damage" | "mount-outdated" | "s3" | "audit" | "secrets-lost" | "service" | "target" | "undecided" | "no-backup" | "config";
        /** The health that this problem alone would give the pool. */
        health: "degraded" | "endangered" | "failing";
        message: string;
        /** The number of the disk or witness, if the problem concerns only one. */
        disk?: number;
        /** The rest of the message after the name of that disk. */
        fault?: string;
      }>;
      /** How many more disks can fail without loss of data. It is absent while the pool is closed. */
      disks_may_fail?: number;
      survival?: {
        /** False before the first count of the blobs, while repairs cannot be synced, or while a partition that stores some does not answer. All figures are then 0. */
        known: boolean;
        /** The blobs are being counted, and the figures may rise afterwards. */
        counting: boolean;
        /** How many more zones can fail without loss of data, or null if no disk has a zone. */
        zones_may_fail: number | null;
        /** All disks are on one device. The figures then count directories, and none covers the loss of that device. */
        on_one_device: boolean;
        /** The group of disks that was chosen for the voters. */
        index_group?: string;
      };
      /** The space on the disks that no class can fill. Null if that is unknown. */
      unusable_bytes?: number | null;
      /** Risks in the pool's layout, such as disks that share a device. They do not affect its health. */
      warnings: ReadonlyArray<string>;
      /** The messages of `problems`, followed by notes that do not affect health. */
      messages: ReadonlyArray<string>;
      /** K+M of the class STANDARD. For a closed pool, it is the code that this machine saw last. */
      code: string;
      encrypted?: boolean;
      recovery_undecided?: boolean;
      mountpoint: string | null;
      /** While the pool is not mounted: the verb of the command that has it open, or null. */
      work: string | null;
      /** Present until the daemon has started all its services, to show that it is still starting. */
      starting?: boolean;
      disks: ReadonlyArray<{
        path: string;
        id: string;
        number: number;
        role: "data" | "witness";
        zone: string | null;
        /** The disk's group, for storage classes. It is absent while the pool is closed. */
        group?: string | null;
        /** While unmounted, online means that the superblock can be read and names this pool. */
        state: "online" | "suspect" | "offline" | "failed" | "draining" | "healing";
        /** Whether the disk can be read now. */
        present: boolean;
        /** Why it is offline. */
        reason: string | null;
        /** Present if a drain has moved all shards off the disk. */
        is_drained?: boolean;
        /** The operator took it offline with `disk offline`. */
        taken_offline?: boolean;
        /** Present for a data disk of an open pool that has gone out of use unplanned. */
        rebuild?: {
          /** off: the setting `rebuild-after` is off. waiting: that time has not passed. blocked: it has, but some shards cannot be rebuilt. rebuilt: a count has found no shard on the disk. */
          state: "off" | "waiting" | "rebuilding" | "blocked" | "rebuilt";
          /** While it waits: when it begins, in seconds since 1970. */
          due_at: number | null;
          /** Why the shards cannot be rebuilt, if that is known. */
          reason: string | null;
        };
        /** Whether the disk is a voter. */
        voter: boolean;
        /** The size of the disk's file system. The used and free bytes also refer to the whole file system. */
        size_bytes: number;
        used_bytes: number;
        free_bytes: number;
        /** True if the disk is a store that reports no size, so its size and its free space are nominal. */
        size_unknown?: boolean;
        /** Null if the number is unknown, or the file system has no fixed number of inodes. */
        free_inodes: number | null;
        /** The shards in use at `counted_at`. Null before the first count, and while the pool is closed. */
        shards: number | null;
        shard_bytes: number | null;
        /** Space that the pool has allocated for use when the disk is full. */
        reserve_bytes: number;
        other_bytes: number | null;
        /** The share, from 0 to 1, that shards take of the space available to them. Rebalance evens it out. */
        level: number | null;
        /** Seconds since 1970. */
        counted_at: number | null;
        /** The I/O errors since the disk joined, or since `disk clear`. It is 0 while the pool is closed. */
        errors: number;
        /** Null unless the disk lies on one known device. */
        hardware?: {
          /** The path of the device, such as /dev/sda. */
          device: string;
          model: string | null;
          serial: string | null;
          smart: "passed" | "failing" | null;
          /** Why the last attempt to read the device gave no verdict. */
          smart_error?: string;
          /** The device type that smartctl was given for that attempt. */
          smart_type?: string;
          readings?: {
            /** Sectors that could not be read, and wait to be rewritten. */
            pending_sectors: number | null;
            reallocated_sectors: number | null;
            uncorrectable_sectors: number | null;
            /** Errors that the device could not correct, in its whole life. */
            media_errors: number | null;
            /** The used share of an SSD's rated endurance. It may exceed 100. */
            wear_percent: number | null;
            temperature_celsius: number | null;
            /** The temperature that causes an alert. */
            temperature_limit_celsius: number | null;
          };
        } | null;
      }>;
      voters: ReadonlyArray<{
        path: string;
        state: "online" | "damaged" | "behind" | "broken" | "absent" | "unknown";
        reason: string | null;
        synced_position: number;
        replica_position: number;
      }>;
      usable_bytes: number;
      used_bytes: number;
      /** The usable and the free space rest on the nominal size of a store. */
      space_unknown?: boolean;
      /** The space for more data. It includes the reclaimable space, because a write waits for that. */
      free_bytes: number;
      /** Divides the usable space. Null while the pool is closed. */
      space?: {
        /** The space that present files and objects take. Shared data counts once. */
        live_bytes: number;
        /** The space that only snapshots and older versions take. */
        history_bytes: number;
        /** The space of deleted and overwritten data that is freed when it is needed, or by `compact`. */
        reclaimable_bytes: number;
        /** The space that is free now. The pool's `free_bytes` also includes the reclaimable space. */
        free_bytes: number;
        /** The rest: the index, its backups, offline disks, other partitions and programs, and data that is about to be freed. */
        other_bytes: number;
        /** True while recent changes are not measured yet. More space may then be reclaimable than is shown. */
        measuring: boolean;
      } | null;
      /** The forecast of when the pool will be full. Present while the growth of its use will soon fill the pool. */
      filling?: {
        growth_bytes_per_day: number;
        /** The whole days until no space is free, if the growth goes on. */
        days_left: number;
      };
      /** Null while the pool is closed. */
      compression?: {
        /** The pool's setting. A storage class may have another. */
        setting: string;
        /** The number of compressed blobs. This field and the following ones are null until the blobs have been counted. */
        compressed_blobs: number | null;
        /** The content of all blobs, compressed or not. */
        content_bytes: number | null;
        /** The size of the same blobs as they are stored, without parity. */
        stored_bytes: number | null;
        ratio: number | null;
      } | null;
      /** Null while the pool is closed. */
      dedup?: {
        /** The setting `dedup`. */
        enabled: boolean;
        /** What all shared data saves, without parity. It is null until a run has finished. */
        saved_bytes: number | null;
        /** Seconds since 1970. */
        counted_at: number | null;
      } | null;
      endangered_blobs: number;
      /** Null before the first count, and while the pool is closed. */
      last_count: {
        /** Every blob had all its shards, each on a disk that was online. */
        whole: boolean;
        blobs: number;
        endangered_blobs: number;
        /** The blobs that were intact except for shards on offline disks. */
        out_blobs: number;
        /** The blobs whose rows in the index cannot be read. "ostraka check --repair" repairs them. */
        damaged_rows: number;
        /** Seconds since 1970. */
        counted_at: number;
      } | null;
      troubles: ReadonlyArray<{
        /** A description of the task that failed. */
        service: string;
        code: string;
        message: string;
      }>;
      /** The jobs that are running or have run. Empty while the pool is closed. */
      jobs: ReadonlyArray<{
        kind: string;
        state: "idle" | "waiting" | "running" | "paused" | "done" | "failed" | "cancelled";
        done_bytes: number;
        /** 0 if the total is unknown. */
        total_bytes: number;
        done_items: number;
        total_items: number;
        /** In bytes, or in items if the job counts no bytes. */
        rate_per_second: number;
        seconds_left: number | null;
        /** Present if the current run was given a priority. */
        priority?: "low" | "normal" | "high";
        started_at: number | null;
        finished_at: number | null;
        message: string | null;
        /** The result of the last finished run. */
        result: unknown;
      }>;
      /** The number of inodes. */
      objects: number;
      /** Null while unmounted. */
      log: {
        epoch: number;
        position: number;
        durable_position: number;
      } | null;
      daemon_pid: number | null;
      /** Null while unmounted. */
      front_end: {
        /** The FUSE binding, which carries requests between the kernel and the daemon. */
        binding: "channel" | "fuse-native";
        /** The negotiated protocol version, or null if the binding does not report it. */
        protocol: string | null;
        kernel_protocol: string | null;
        /** The flags that were negotiated with the kernel, or requested from the binding. */
        flags: ReadonlyArray<string>;
        /** The flags that the kernel offered and the daemon does not use. */
        flags_left: ReadonlyArray<string>;
        requests: number;
        under_way: number;
        /** The number of requests that failed with EIO. */
        failures: number;
        interrupts: number;
        open_files: number;
        /** The replies and notifications that the kernel refused. Each one is a bug. */
        refused_replies: number;
        refused_notifications: number;
        operations: ReadonlyArray<{
          count: number;
          p50_us: number;
          p99_us: number;
          max_us: number;
          /** Element i counts the durations from 2^(i-1) µs up to, but not including, 2^i µs. */
          histogram: ReadonlyArray<number>;
          operation: string;
          failures: number;
        }>;
        /** The durations of event-loop ticks. A request that arrives during a tick waits for its end. */
        loop_delay: {
          count: number;
          p50_us: number;
          p99_us: number;
          max_us: number;
          /** Element i counts the durations from 2^(i-1) µs up to, but not including, 2^i µs. */
          histogram: ReadonlyArray<number>;
        };
        loop_stalls?: {
          count: number;
          own: number;
        };
      } | null;
      /** Null unless S3 is enabled. */
      s3?: {
        /** The URL for clients, with the real port. Null while no server runs. */
        endpoint: string | null;
        /** Why the server could not start. The daemon keeps trying. */
        error: string | null;
        listen: string;
        cert: string | null;
        key: string | null;
        domain: string | null;
        region: string;
        signature_v2: boolean;
        /** The server whose defaults apply. It is absent for those of AWS. */
        compat?: "minio";
        block_public_access: boolean;
        /** Present if public ACLs take effect in all buckets. */
        public_acls?: boolean;
        limits: {
          connections: number;
          address_connections: number;
          key_connections: number;
          requests: number;
          address_requests: number;
          key_requests: number;
          anonymous_requests: number;
          rate: number;
          address_rate: number;
          key_rate: number;
          anonymous_rate: number;
          failures: number;
          address_failures: number;
        };
        trusted_proxies: ReadonlyArray<string>;
        /** The server of websites, if it is enabled. */
        website?: {
          /** The address that the server listens on, with the real port. Null while no server runs. */
          url: string | null;
          /** The URL of a website, with BUCKET for the name of its bucket. Null while no server runs. */
          sites: string | null;
          /** Why the server could not start. The daemon keeps trying. */
          error: string | null;
          listen: string;
          cert: string | null;
          key: string | null;
          domain: string | null;
        };
        /** The processes that serve the requests. It is absent while no server runs, and for a node of a cluster. */
        workers?: {
          wanted: number;
          /** The process ids of those that run. */
          pids: ReadonlyArray<number>;
          /** Counts those that have ended unasked since the server started. */
          replaced: number;
        };
        /** After a change in a cluster: the running nodes that have not confirmed it. It is absent if all have. */
        unconfirmed?: ReadonlyArray<{
          node: string;
          reason: string;
        }>;
        /** Null while no server runs. */
        load: {
          connections: number;
          requests: number;
          refusals: {
            connections: number;
            address_connections: number;
            key_connections: number;
            requests: number;
            address_requests: number;
            key_requests: number;
            anonymous_requests: number;
            rate: number;
            address_rate: number;
            key_rate: number;
            anonymous_rate: number;
            failures: number;
            address_failures: number;
            memory: number;
            timeout: number;
          };
        } | null;
      } | null;
      /** Null unless the console is enabled. */
      console?: {
        /** With the real port. Null while no server runs. */
        url: string | null;
        /** Why the server could not start. The daemon keeps trying. */
        error: string | null;
        listen: string;
        cert: string | null;
        key: string | null;
        domains: ReadonlyArray<string>;
        trusted_proxies: ReadonlyArray<string>;
        /** Whether a token for /metrics exists. */
        metrics_token: boolean;
      } | null;
      /** Null while the pool is closed. */
      snapshots?: {
        count: number;
        /** The file data that only snapshots hold. It is not part of the pool's `used_bytes`. */
        bytes: number;
        /** The deleted snapshots whose data is still being freed. */
        deleting: number;
        /** Null if there is none, or if it cannot be read. */
        schedule: {
          hourly: number;
          daily: number;
          weekly: number;
          monthly: number;
          yearly: number;
        } | null;
        /** Null if the schedule has none, or if it cannot be read. */
        budget?: {
          /** The most space that snapshots may take, or "auto" for as much as is free: a share such as "20%", a size such as "512MiB", or "none". */
          max_history: string;
          /** The least free space: a share such as "20%", a size such as "512MiB", or "none". */
          min_free: string;
          /** The snapshots of this many days never give way. The default is 14. */
          keep_days?: number;
          max_history_bytes: number | null;
          min_free_bytes: number | null;
          /** The space that counts against the limit. */
          history_bytes: number;
          /** `near`: snapshots are announced to give way. `exceeded`: the pool is short of space, and none can. */
          state: "within" | "near" | "exceeded";
          /** The announced snapshots, and when they will be deleted, in seconds since 1970. */
          giving_way?: {
            names: ReadonlyArray<string>;
            at: number;
          };
        } | null;
      } | null;
      /** Absent if the pool has no quotas, and while it is closed. */
      quotas?: {
        count: number;
        /** The number of quotas that are nearly full, or full. */
        nearly_full: number;
        /** At most 100 quotas, the fullest first. */
        fullest: ReadonlyArray<{
          kind: "bucket" | "user" | "uid" | "gid" | "directory";
          /** The name of a bucket or an S3 user, a uid, a gid, or the inode number of a directory. */
          name: string;
          /** Stands for the name in the metrics: the uid, the gid, the inode number of a directory, or a serial number. */
          id: number;
          /** `counting`: existing files are still being counted. `partial`: the partitions of a cluster have different limits, so set them again. */
          state: "active" | "counting" | "partial";
          bytes_used: number;
          /** null: no limit. */
          bytes_limit: number | null;
          inodes_used: number;
          inodes_limit: number | null;
          /** At least 90 % of a limit is used. */
          nearly_full: boolean;
        }>;
      };
      /** The pool's backups. This field and the next are null while the pool is closed, and if they cannot be read. */
      backups?: ReadonlyArray<{
        name: string;
        /** The address of the backup of the whole cluster, if this is a part of one. */
        cluster_target?: string;
        /** A directory, or an ssh:// or s3:// address. It holds no secret. */
        target: string;
        /** The directory that is copied, from the root of the pool. */
        path: string;
        /** If it is present, only these directories are copied, and `path` is their common one. */
        paths?: ReadonlyArray<string>;
        /** The patterns of the paths that are left out. */
        exclude?: ReadonlyArray<string>;
        /** The contents of directories with a CACHEDIR.TAG are left out. */
        exclude_caches?: boolean;
        /** The interval between runs. Null for a backup that runs only on request. */
        every_seconds: number | null;
        /** Which points in time are kept, such as "hourly=24,daily=30". Null if every point in time is kept. */
        keep: string | null;
        limit_bytes_per_second: number | null;
        created_at: number;
        /** The newest copy that was found complete. */
        last_good: {
          /** The time of the snapshot that was copied. */
          at: number;
          finished_at: number;
          /** What the run sent to the destination. */
          sent_bytes: number;
          /** False for an incremental copy. */
          is_full: boolean;
        } | null;
        /** The last failure. Null unless the last run or check failed. */
        last_failure: {
          at: number;
          code: string;
          message: string;
        } | null;
        /** The last good copy, or the backup itself if it has none, is older than two intervals, or than `away_seconds`. */
        overdue: boolean;
        running: {
          step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
          /** The file data that was transferred or checked. */
          done_bytes: number;
          /** The file data to transfer or check. Null until the work has been measured. */
          total_bytes: number | null;
          /** The part of this step that is done, from 0 to 1. */
          fraction: number | null;
          seconds_left: number | null;
          /** The failure after which the transfer is trying again. */
          retrying?: string;
        } | null;
        /** The pool still equalled the last good copy at this time, so no run was needed. `overdue` counts from it. */
        unchanged_at?: number;
        damage?: {
          /** The time of the run or the check that has found it. */
          at: number;
          /** The last copy does not restore completely. */
          newest: boolean;
          /** The number of files that it lacks, if that is known. */
          files: number | null;
          /** The points that do not restore completely. */
          points: ReadonlyArray<string>;
          /** The objects of a store whose repair has failed. */
          unrepaired_objects: number;
        } | null;
        /** The settings of the bucket that could destroy the backup. */
        risks?: ReadonlyArray<{
          /** False if the setting cannot be read. */
          certain: boolean;
          message: string;
        }>;
        /** When the whole backup was last read back. */
        verified_at?: number | null;
        /** The period in which the runs read it all, or null. */
        verify_every_seconds?: number | null;
        /** The parity of new packs, in percent. Null for the default. */
        parity_percent?: number | null;
        accounts?: boolean;
        expire_others?: boolean;
        /** When the runs start, as HH:MM in `time_zone`. */
        time_of_day?: string;
        time_zone?: string;
        /** The disk is meant to be away, and its copy may get this old. */
        away_seconds?: number;
        /** True if a disk that is meant to be away is not there now. */
        is_away?: boolean;
        change_guard?: boolean;
        /** Nothing from before it expires until `backup-confirm`. */
        mass_change?: {
          /** The time of the last state before the change. */
          since: number;
          /** The time of the first state after it. */
          at: number;
          /** The number of files before it. */
          files: number;
          /** The share of them that has vanished or changed, or 0 if it is not known. */
          percent: number;
          /** The share is that of their bytes. */
          is_of_bytes?: boolean;
          /** The top folder to which the figures refer, unless they cover the whole backup. */
          folder?: string;
          /** The changes in other folders, and the latest ones since. */
          further?: ReadonlyArray<{
            /** The time of the last state before the change. */
            since: number;
            /** The time of the first state after it. */
            at: number;
            /** The number of files before it. */
            files: number;
            /** The share of them that has vanished or changed, or 0 if it is not known. */
            percent: number;
            /** The share is that of their bytes. */
            is_of_bytes?: boolean;
            /** The top folder to which the figures refer, unless they cover the whole backup. */
            folder?: string;
          }>;
        };
        /** Something else has removed points from the destination. It stays until `backup-confirm`. */
        vanished_points?: {
          /** When it was last noticed. */
          at: number;
          count: number;
        };
        /** The free space of the destination. A bucket does not tell it. */
        free_space?: {
          bytes: number;
          /** When it was measured. */
          at: number;
        };
        /** In the status, it is present while the destination will soon be full. */
        filling?: {
          growth_bytes_per_day: number;
          /** The whole days until no space is free, if the growth goes on. */
          days_left: number;
        };
        /** The file from which a command has read the key, and whether the key was changed since. */
        key_file?: {
          path: string;
          is_replaced: boolean;
        };
      }> | null;
      replicas?: ReadonlyArray<{
        /** The read-only directory, from the root of the pool. */
        path: string;
        /** The sending pool's id and the path there. */
        source: {
          pool: string;
          path: string;
        } | null;
        /** The time of the sender's snapshot that the mirror shows. It is null before the first is complete. */
        state_at: number | null;
        received_at: number | null;
        /** `incomplete` is running or can be resumed. */
        transfer: "incomplete" | "applying" | null;
        /** Present for an unfinished restore, whose directory is no mirror afterwards. */
        is_restore?: boolean;
        /** Why received changes cannot be applied. The mirror shows the old state meanwhile. */
        failure: string | null;
      }> | null;
      /** Where notifications and replication go. It is null while the pool is closed. */
      targets?: ReadonlyArray<{
        name: string;
        arn: string;
        kind: "webhook" | "nats" | "s3";
        /** The target's address. It holds no secret, so it leaves out the path of a webhook. */
        address: string;
        /** The buckets that may use the target. An empty list allows all. */
        buckets: ReadonlyArray<string>;
        /** The buckets whose rules name the target. */
        used_by: ReadonlyArray<string>;
        /** The changes that wait for their delivery. */
        backlog: number;
        backlog_max: number;
        /** The age of the oldest of those, or 0. */
        lag_seconds: number;
        /** The count begins when the daemon starts. */
        delivered: number;
        /** The changes that have found the backlog full. */
        dropped: number;
        /** The versions that could not be replicated. */
        failed: number;
        /** The reason for the latest of those. */
        last_refusal: string | null;
        /** What the target has not taken: `locks`, `tags` or `deletions`. */
        lacks?: ReadonlyArray<string>;
        /** The bucket is being searched for versions that lack a copy. */
        scanning: boolean;
        /** The target has taken a change or a test since it was defined, or the daemon started. */
        is_reached?: boolean;
        /** Why the last test failed, unless a change was delivered since. */
        test_failure?: string;
        /** Since when and why deliveries fail. Null unless the last delivery failed. */
        failure: {
          since: number;
          message: string;
        } | null;
      }> | null;
      /** The unfinished multipart uploads. It is absent while the pool is closed. */
      uploads?: {
        count: number;
        bytes: number;
        /** When the oldest was started, or null if there is none. */
        oldest_at: number | null;
      };
      /** The count begins when the daemon starts. Null while the pool is closed. */
      audit?: {
        dropped_lines: number;
      } | null;
      cluster?: {
        name: string;
        partition: number;
        partitions: number;
        node: string;
        leader: string | null;
      };
    };
  };
  /** Report the nodes, the partitions and the etcd of a cluster. */
  'cluster-report': {
    request: Record<string, never>;
    answer: {
      name: string;
      encrypted: boolean;
      lease_seconds: number;
      /** etcd was rolled back, and the cluster waits for `ostraka recover`. */
      halted: boolean;
      /** What is wrong with etcd, each with its remedy. */
      problems: ReadonlyArray<string>;
      etcd: ReadonlyArray<{
        url: string;
        /** Only a member of a further etcd has it. */
        label?: string;
        online: boolean;
        error: string | null;
        version: string | null;
        leader: boolean | null;
        database_bytes: number | null;
        /** The alarms that etcd has raised, such as NOSPACE. */
        alarms: ReadonlyArray<string>;
      }>;
      /** Only a cluster that `cluster create` has made has them. */
      hosts?: ReadonlyArray<{
        name: string;
        address: string;
        zone?: string;
        online: boolean;
        /** The URL of its member of etcd, if it runs one. */
        etcd?: string;
        /** The host is being retired or replaced. */
        leaving: boolean;
        /** K+M of the host's store. */
        code: string;
        /** The health of the host's store, or unknown. */
        health: string;
        /** The host's disks. Their state is unknown while the host or its store is down. */
        disks: ReadonlyArray<{
          path: string;
          state: string;
          size_bytes: number | null;
          used_bytes: number | null;
        }>;
        problems: ReadonlyArray<string>;
      }>;
      nodes: ReadonlyArray<{
        name: string;
        zone: string | null;
        address: string;
        online: boolean;
        /** The id of the node's process. This field and the next two are null while the node is offline. */
        pid: number | null;
        version: string | null;
        /** The URL of the node's S3 server. */
        endpoint: string | null;
        leads: ReadonlyArray<number>;
        /** The partitions that the node leads or could take over at once. */
        up_to_date: ReadonlyArray<number>;
        /** After a rollback of etcd: the node runs, and the stores have everything that its replicas hold. */
        halted: boolean;
      }>;
      partitions: ReadonlyArray<{
        number: number;
        /** The name under which other commands address the partition. */
        pool: string;
        leader: string | null;
        /** False while the leader is starting. */
        ready: boolean;
        /** The process id of the partition's daemon, on the leader's machine. */
        pid: number | null;
        /** The node that `ostraka cluster move` chose. */
        preferred: string | null;
        /** The label of the further etcd that holds the partition's log, if one does. */
        log_etcd?: string;
        /** The nodes that have or should have a replica of the partition's index. */
        holders: ReadonlyArray<{
          node: string;
          /** An extra replica is kept until all others are current. */
          state: "current" | "behind" | "offline" | "extra";
        }>;
      }>;
    };
  };
  /** Change the given settings, and report all that were set. */
  'settings': {
    request: {
      /** The default is {}. */
      settings?: {
        durability?: "interval" | "close";
        commitIntervalMs?: number;
        readCacheBytes?: number;
        uploadMemoryBytes?: number;
        snapshotIntervalMs?: number;
        snapshotKeep?: number;
        auditBytes?: 0 | number;
        storeTimeoutMs?: number;
        compressionLevel?: number;
        dedup?: boolean;
        scrubIntervalMs?: 0 | number;
        uploadExpiryDays?: number;
        rebuildAfterMs?: 0 | number;
      };
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      settings?: {
        durability?: "interval" | "close";
        commitIntervalMs?: number;
        readCacheBytes?: number;
        uploadMemoryBytes?: number;
        snapshotIntervalMs?: number;
        snapshotKeep?: number;
        auditBytes?: 0 | number;
        storeTimeoutMs?: number;
        compressionLevel?: number;
        dedup?: boolean;
        scrubIntervalMs?: 0 | number;
        uploadExpiryDays?: number;
        rebuildAfterMs?: 0 | number;
      };
      /** The settings that take effect at the next mount. */
      pending: ReadonlyArray<string>;
      /** The defaults that depend on the daemon's memory. */
      defaults?: {
        durability?: "interval" | "close";
        commitIntervalMs?: number;
        readCacheBytes?: number;
        uploadMemoryBytes?: number;
        snapshotIntervalMs?: number;
        snapshotKeep?: number;
        auditBytes?: 0 | number;
        storeTimeoutMs?: number;
        compressionLevel?: number;
        dedup?: boolean;
        scrubIntervalMs?: 0 | number;
        uploadExpiryDays?: number;
        rebuildAfterMs?: 0 | number;
      };
      /** The partitions with other settings than partition 0. */
      differing_partitions?: ReadonlyArray<number>;
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Make everything durable that has reached the daemon. */
  'sync': {
    request: Record<string, never>;
    answer: Record<string, never>;
  };
  /** List the files that are open for writing, which may have dirty pages in the kernel. */
  'writers': {
    request: Record<string, never>;
    answer: {
      mountpoint: string | null;
      paths: ReadonlyArray<string>;
    };
  };
  /** Apply and store the settings of the S3 server; without them, disable it. */
  's3': {
    request: {
      settings?: {
        host: string;
        port: number;
        tls?: {
          cert: string;
          key: string;
        };
        domain?: string;
        region: string;
        signatureV2: boolean;
        compat?: "minio";
        blockPublicAccess?: boolean;
        publicAcls?: boolean;
        limits?: {
          connections?: number;
          address_connections?: number;
          key_connections?: number;
          requests?: number;
          address_requests?: number;
          key_requests?: number;
          anonymous_requests?: number;
          rate?: number;
          address_rate?: number;
          key_rate?: number;
          anonymous_rate?: number;
          failures?: number;
          address_failures?: number;
        };
        trustedProxies?: ReadonlyArray<string>;
        workers?: number;
      };
    };
    answer: {
      /** The URL for clients, with the real port. Null while no server runs. */
      endpoint: string | null;
      /** Why the server could not start. The daemon keeps trying. */
      error: string | null;
      listen: string;
      cert: string | null;
      key: string | null;
      domain: string | null;
      region: string;
      signature_v2: boolean;
      /** The server whose defaults apply. It is absent for those of AWS. */
      compat?: "minio";
      block_public_access: boolean;
      /** Present if public ACLs take effect in all buckets. */
      public_acls?: boolean;
      limits: {
        connections: number;
        address_connections: number;
        key_connections: number;
        requests: number;
        address_requests: number;
        key_requests: number;
        anonymous_requests: number;
        rate: number;
        address_rate: number;
        key_rate: number;
        anonymous_rate: number;
        failures: number;
        address_failures: number;
      };
      trusted_proxies: ReadonlyArray<string>;
      /** The server of websites, if it is enabled. */
      website?: {
        /** The address that the server listens on, with the real port. Null while no server runs. */
        url: string | null;
        /** The URL of a website, with BUCKET for the name of its bucket. Null while no server runs. */
        sites: string | null;
        /** Why the server could not start. The daemon keeps trying. */
        error: string | null;
        listen: string;
        cert: string | null;
        key: string | null;
        domain: string | null;
      };
      /** The processes that serve the requests. It is absent while no server runs, and for a node of a cluster. */
      workers?: {
        wanted: number;
        /** The process ids of those that run. */
        pids: ReadonlyArray<number>;
        /** Counts those that have ended unasked since the server started. */
        replaced: number;
      };
      /** After a change in a cluster: the running nodes that have not confirmed it. It is absent if all have. */
      unconfirmed?: ReadonlyArray<{
        node: string;
        reason: string;
      }>;
      /** Null while no server runs. */
      load: {
        connections: number;
        requests: number;
        refusals: {
          connections: number;
          address_connections: number;
          key_connections: number;
          requests: number;
          address_requests: number;
          key_requests: number;
          anonymous_requests: number;
          rate: number;
          address_rate: number;
          key_rate: number;
          anonymous_rate: number;
          failures: number;
          address_failures: number;
          memory: number;
          timeout: number;
        };
      } | null;
    } | null;
  };
  /** Apply and store where the websites of buckets are served; without settings, stop serving them. */
  'website': {
    request: {
      settings?: {
        host: string;
        port: number;
        tls?: {
          cert: string;
          key: string;
        };
        domain?: string;
      };
    };
    answer: {
      /** The address that the server listens on, with the real port. Null while no server runs. */
      url: string | null;
      /** The URL of a website, with BUCKET for the name of its bucket. Null while no server runs. */
      sites: string | null;
      /** Why the server could not start. The daemon keeps trying. */
      error: string | null;
      listen: string;
      cert: string | null;
      key: string | null;
      domain: string | null;
    } | null;
  };
  /** Apply and store the settings of the console and this API; without them, disable both. */
  'console': {
    request: {
      settings?: {
        host: string;
        port: number;
        tls?: {
          cert: string;
          key: string;
        };
        domains?: ReadonlyArray<string>;
        trustedProxies?: ReadonlyArray<string>;
        metricsTokenSha256?: string;
      };
    };
    answer: {
      /** With the real port. Null while no server runs. */
      url: string | null;
      /** Why the server could not start. The daemon keeps trying. */
      error: string | null;
      listen: string;
      cert: string | null;
      key: string | null;
      domains: ReadonlyArray<string>;
      trusted_proxies: ReadonlyArray<string>;
      /** Whether a token for /metrics exists. */
      metrics_token: boolean;
    } | null;
  };
  /** Create a link that starts a session of the console's operator. */
  'console-login': {
    request: Record<string, never>;
    answer: {
      url: string;
      /** Seconds since 1970. */
      expires_at: number;
    };
  };
  /** Make everything durable, and hand the pool over to the daemon that `command` starts. */
  'restart': {
    request: {
      command: ReadonlyArray<string>;
    };
    answer: {
      pid: number;
      served: boolean;
    } | null;
  };
  /** Unmount, make everything durable and exit. */
  'stop': {
    request: {
      /** Unmounts even if files are open. The default is false. */
      lazy?: boolean;
    };
    answer: {
      pid: number;
      stalled_disks: ReadonlyArray<string>;
      durable: boolean;
      served: boolean;
      /** Says why writes were lost that no sync has reported. */
      lost?: string;
    } | null;
  };
  /** Report the progress of a stop, and what remains to be written. */
  'stop-progress': {
    request: Record<string, never>;
    answer: {
      /** How far the daemon is in stopping. It is `serving` unless a stop was requested. */
      step: "serving" | "unmounting" | "closing";
      /** Dirty data in the daemon that is not stored yet. The amount in the kernel's cache is unknown. */
      dirty_bytes: number;
      /** Data that is stored, and waits for a sync. */
      unsynced_bytes: number;
      /** The changes of the index that are not durable. */
      changes: number;
      /** The paths of the disks that have not answered for a while. */
      late_disks: ReadonlyArray<string>;
      opened_for: "mount" | "serving" | "command" | "reading";
    };
  };
  /** Tell a daemon that was started for one command that this command has ended. */
  'release': {
    request: Record<string, never>;
    answer: {
      /** The daemon stays up for other connections. */
      stays: boolean;
    };
  };
  /** Set the name and the password of the console's operator; without them, remove both. */
  'console-password': {
    request: {
      operator?: {
        /** The default is the present name, or "admin". */
        name?: string;
        password: string;
      };
    };
    answer: {
      /** The operator's name. Null if only a link or a provider signs the operator in. */
      name: string | null;
    };
  };
  /** Read the I/O counters of the mount and the disks. */
  'traffic': {
    request: Record<string, never>;
    answer: {
      /** Differs between any two openings of a pool, whose counters cannot be compared. */
      session: string;
      elapsed_ms: number;
      /** Null if the pool is open without a mount. */
      front_end: {
        read: {
          operations: number;
          bytes: number;
          ms: number;
        };
        write: {
          operations: number;
          bytes: number;
          ms: number;
        };
        sync: {
          operations: number;
          bytes: number;
          ms: number;
        };
      } | null;
      disks: ReadonlyArray<{
        number: number;
        path: string;
        role: "data" | "witness";
        present: boolean;
        traffic: {
          read: {
            operations: number;
            bytes: number;
            ms: number;
          };
          write: {
            operations: number;
            bytes: number;
            ms: number;
          };
          sync: {
            operations: number;
            bytes: number;
            ms: number;
          };
        };
      }>;
    };
  };
  /** Show the rates of the front ends in the last ten minutes. */
  'traffic-history': {
    request: {
      /** Seconds since 1970. */
      after?: number;
    };
    answer: {
      samples: ReadonlyArray<{
        /** Seconds since 1970. */
        time: number;
        /** Null while that front end is not running. */
        mount: {
          read_bytes_per_second: number;
          write_bytes_per_second: number;
          /** Requests of every kind. */
          operations_per_second: number;
          /** The mean, or null if there was no such request. */
          read_latency_ms: number | null;
          write_latency_ms: number | null;
        } | null;
        s3: {
          read_bytes_per_second: number;
          write_bytes_per_second: number;
          /** Requests of every kind. */
          operations_per_second: number;
          /** The mean, or null if there was no such request. */
          read_latency_ms: number | null;
          write_latency_ms: number | null;
        } | null;
      }>;
    };
  };
  /** Return the text of a pool's metrics. */
  'metrics': {
    request: Record<string, never>;
    answer: string;
  };
  /** List the events that follow the id `after`, or without it the newest ones. */
  'events': {
    request: {
      after?: number;
      limit?: number;
    };
    answer: {
      /** The oldest comes first. */
      items: ReadonlyArray<{
        /** Each event of a pool has a higher id than the one before it. */
        id: number;
        /** Seconds since 1970. */
        time: number;
        /** The kind of event, such as "disk-offline". Later versions may add kinds. */
        kind: string;
        severity: "info" | "warning" | "critical";
        /** One or more whole sentences. */
        message: string;
        /** The pool's health at that time. */
        health: string;
        /** The number of the disk that the event concerns. */
        disk: number | null;
        resolves: {
          id: number;
          severity: "info" | "warning" | "critical";
        } | null;
      }>;
    };
  };
  /** Probe the disks, and return a text that changes whenever the status is likely to have changed. */
  'status-stamp': {
    request: Record<string, never>;
    answer: {
      /** A text that changes whenever the status is likely to have changed. Null if that is unknown. */
      stamp: string | null;
    };
  };
  /** Send a test message to one alert receiver, or to all. */
  'alert-test': {
    request: {
      id?: number;
    };
    answer: ReadonlyArray<{
      /** The receiver's id. */
      id: number;
      receiver: string;
      /** Null if the receiver accepted the message. */
      error: string | null;
    }>;
  };
  /** Search the audit log from its end. */
  'audit-search': {
    request: {
      /** The default is {}. */
      filter?: {
        sinceMs?: number;
        user?: string;
        accessKey?: string;
        bucket?: string;
        prefix?: string;
        operation?: string;
        denied?: boolean;
        failed?: boolean;
        admin?: boolean;
      };
      /** The `next` of an earlier answer. Without it, the search begins with the newest line. */
      from?: {
        [name: string]: {
          file: number;
          offset: number;
        };
      };
    };
    answer: {
      /** The newest line comes first. */
      items: ReadonlyArray<{
        time: string;
      }>;
      /** Null at the start of the log. */
      next: {
        [name: string]: {
          file: number;
          offset: number;
        };
      } | null;
      /** Whether the part that was read has damaged lines, or reports dropped ones. */
      has_gaps: boolean;
    };
  };
  /** List the alert receivers; `alert-test` tests them, and in a cluster `alert-test-all`. */
  'alert-list': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        id: number;
        type: string;
        /** The address, the path, or the part of the URL that is no secret. */
        receiver: string;
        format: string | null;
        level: "info" | "warning" | "critical";
        pending: number;
        failures: number;
        error: string | null;
        delivered_at: number | null;
        dropped: number;
      }>;
    };
  };
  /** Add an address or a webhook that receives alerts. */
  'alert-add': {
    request: {
      /** Only the command line can add a program. */
      type: "mail" | "webhook";
      target: string;
      format?: "json" | "ntfy" | "slack";
      /** The lowest severity that is sent. The default is "warning". */
      level?: "info" | "warning" | "critical";
      /** The server that takes the mail. Without it, sendmail does. */
      smtp?: {
        host: string;
        port: number;
        /** `starttls` fails if the server does not offer it. */
        security: "tls" | "starttls" | "none";
        user?: string;
        password?: string;
        /** The default is the user if that is an address, and otherwise the recipient. */
        from?: string;
        /** The name in the greeting. The default is the machine's full name or its address. */
        helo?: string;
      };
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** Change which events a receiver gets. */
  'alert-set': {
    request: {
      id: number;
      /** The lowest severity that is sent. */
      level: "info" | "warning" | "critical";
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** Remove an alert receiver. */
  'alert-remove': {
    request: {
      id: number;
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** Report what could still lose the pool's files. */
  'doctor': {
    request: Record<string, never>;
    answer: {
      points: ReadonlyArray<{
        /** The id of the point, such as "snapshots" or "backup:usb". Later versions may add points. */
        id: string;
        threat: "disk" | "deletion" | "ransomware" | "fire" | "key" | "silence";
        /** A point that cannot be examined is open. */
        state: "open" | "covered" | "dismissed";
        /** What was found, in whole sentences. */
        message: string;
        /** The command that closes the point, or that leads to its cause. Words in capitals are placeholders. */
        command: string | null;
        /** What the console offers for it. */
        action: "disks" | "scrub" | "scrub-schedule" | "snapshot-schedule" | "backup-add" | "backups" | "alert-add" | "alerts" | null;
        /** In a cluster, the partition that it concerns. */
        partition?: number;
      }>;
      /** The number of open points. */
      open: number;
    };
  };
  /** Dismiss an open point until its cause changes, or take that back; report all points. */
  'doctor-dismiss': {
    request: {
      id: string;
      /** The default is true. */
      dismissed?: boolean;
      /** In a cluster, the default is all partitions. */
      partition?: number;
    };
    answer: {
      points: ReadonlyArray<{
        /** The id of the point, such as "snapshots" or "backup:usb". Later versions may add points. */
        id: string;
        threat: "disk" | "deletion" | "ransomware" | "fire" | "key" | "silence";
        /** A point that cannot be examined is open. */
        state: "open" | "covered" | "dismissed";
        /** What was found, in whole sentences. */
        message: string;
        /** The command that closes the point, or that leads to its cause. Words in capitals are placeholders. */
        command: string | null;
        /** What the console offers for it. */
        action: "disks" | "scrub" | "scrub-schedule" | "snapshot-schedule" | "backup-add" | "backups" | "alert-add" | "alerts" | null;
        /** In a cluster, the partition that it concerns. */
        partition?: number;
      }>;
      /** The number of open points. */
      open: number;
    };
  };
  /** Report the name of a cluster, and the number of its partitions. */
  'cluster-partitions': {
    request: Record<string, never>;
    answer: {
      cluster: string;
      partitions: number;
    };
  };
  /** Fetch the next page of a request for all partitions. */
  'partitions-more': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        partition: number;
        /** The operation's usual answer, unless there is an error. */
        answer?: unknown;
        error?: {
          code: string;
          message: string;
          disk?: string;
          path?: string;
          hint?: string;
          subcode?: string;
        };
        /** The fields of the request that differ for this partition. */
        fields?: {
          [name: string]: unknown;
        };
        /** A further item of this partition follows, which is an answer of this operation. */
        next?: string;
      }>;
      /** True for the last page. The following fields are empty before that. */
      done: boolean;
      /** The partitions that have answered. */
      covered: ReadonlyArray<number>;
      /** The partitions that do not have what the request names. */
      absent: ReadonlyArray<number>;
      /** The partitions that have failed. The request is complete only if this and `gaps` are empty. */
      missing: ReadonlyArray<number>;
      /** Why the result may be incomplete although no partition has failed. */
      gaps: ReadonlyArray<string>;
    };
  };
  /** Report the health and space of all partitions of a cluster. */
  'status-all': {
    request: Record<string, never>;
    answer: {
      cluster: string;
      /** The worst health of any partition or problem. It is `failing` if a partition gave no answer. */
      health: "good" | "degraded" | "endangered" | "failing" | "unknown";
      /** Each of these makes the health at least `degraded`. */
      offline_nodes: ReadonlyArray<string>;
      /** The nodes whose system disks are full or read-only. Each makes the health at least `degraded`. */
      full_nodes: ReadonlyArray<string>;
      /** What is wrong with the hosts that `cluster create` and `cluster join` have set up. Each makes the health at least `degraded`. */
      host_problems?: ReadonlyArray<{
        host: string;
        message: string;
      }>;
      /** All that is wrong outside the partitions, including what the fields above say. */
      problems: ReadonlyArray<{
        code: "etcd" | "etcd-member" | "node-offline" | "node-full" | "node-outdated" | "replica-behind" | "host-offline" | "host";
        /** The node, the host or the member of etcd that it concerns. */
        subject: string;
        /** The health that this problem alone would give the pool. */
        health: "degraded" | "endangered" | "failing";
        message: string;
      }>;
      /** The space of the whole cluster. Null unless all partitions have answered. */
      space?: {
        used_bytes: number;
        /** The usable space. This field and the next are null if a store reports no size. */
        usable_bytes: number | null;
        /** How much more users can store, in the standard class. */
        free_bytes: number | null;
      } | null;
      /** How many more zones can fail while the cluster keeps its data and serves. It is null if that is unknown, or there are no zones. */
      zones_may_fail?: number | null;
      hosts?: ReadonlyArray<{
        name: string;
        address: string;
        zone?: string;
        online: boolean;
        /** The URL of its member of etcd, if it runs one. */
        etcd?: string;
        /** The host is being retired or replaced. */
        leaving: boolean;
        /** K+M of the host's store. */
        code: string;
        /** The health of the host's store, or unknown. */
        health: string;
        /** The host's disks. Their state is unknown while the host or its store is down. */
        disks: ReadonlyArray<{
          path: string;
          state: string;
          size_bytes: number | null;
          used_bytes: number | null;
        }>;
        problems: ReadonlyArray<string>;
      }>;
      partitions: ReadonlyArray<{
        partition: number;
        pool: string;
        leader: string | null;
        /** The running followers that cannot take over at once. Each makes the cluster's health at least `degraded`. */
        lagging_nodes: ReadonlyArray<string>;
        health: "good" | "degraded" | "endangered" | "failing" | "unknown";
        /** Why the partition gave no answer. Its health is then `unknown`, and its figures are null. */
        error: string | null;
        /** The worst few. The status of the partition has all. */
        problems: ReadonlyArray<{
          code: "daemon-dead" | "destroyed" | "detached" | "etcd-rolled-back" | "read-only" | "sync-failed" | "no-quorum" | "voter" | "too-few-disks" | "too-little-parity" | "disks-missing" | "disk-offline" | "disk-failed" | "disk-unresponsive" | "disk-read-only" | "store-unsuitable" | "disk-full" | "no-inodes" | "pool-full" | "state-folder" | "blobs-lost" | "blobs-unreadable" | "blobs-endangered" | "index-damaged" | "scrub-damage" | "scrub-late" | "check-damage" | "mount-outdated" | "s3" | "audit" | "secrets-lost" | "service" | "target" | "undecided" | "no-backup" | "config";
          /** The health that this problem alone would give the pool. */
          health: "degraded" | "endangered" | "failing";
          message: string;
          /** The number of the disk or witness, if the problem concerns only one. */
          disk?: number;
          /** The rest of the message after the name of that disk. */
          fault?: string;
        }>;
        /** How many more stores can fail without loss of data. */
        disks_may_fail?: number | null;
        used_bytes: number | null;
        /** The space that deduplication has saved. Also null if the partition was never deduplicated. */
        dedup_saved_bytes: number | null;
        objects: number | null;
        snapshots: number | null;
      }>;
    };
  };
  /** List the events of all partitions on all nodes of a cluster. */
  'events-all': {
    request: {
      /** Only this partition, on all nodes. */
      partition?: number;
      /** The `next` of an earlier answer, or {} for the start. Without it, the answer has the newest events. */
      after?: {
        [name: string]: {
          since: number;
          id: number;
        };
      };
      limit?: number;
    };
    answer: {
      /** The oldest comes first. Ids count within a node and a partition. */
      items: ReadonlyArray<{
        /** Each event of a pool has a higher id than the one before it. */
        id: number;
        /** Seconds since 1970. */
        time: number;
        /** The kind of event, such as "disk-offline". Later versions may add kinds. */
        kind: string;
        severity: "info" | "warning" | "critical";
        /** One or more whole sentences. */
        message: string;
        /** The pool's health at that time. */
        health: string;
        /** The number of the disk that the event concerns. */
        disk: number | null;
        resolves: {
          id: number;
          severity: "info" | "warning" | "critical";
        } | null;
        node: string;
        partition: number;
      }>;
      next: {
        [name: string]: {
          since: number;
          id: number;
        };
      };
      /** The nodes whose part is missing from the answer, wholly or for one partition. The node is null if a partition has no leader. */
      missing: ReadonlyArray<{
        node: string | null;
        partition: number | null;
        reason: string;
      }>;
    };
  };
  /** Search the audit logs of all partitions on all nodes of a cluster from their ends. */
  'audit-search-all': {
    request: {
      /** Only this partition, on all nodes. */
      partition?: number;
      /** The default is {}. */
      filter?: {
        sinceMs?: number;
        user?: string;
        accessKey?: string;
        bucket?: string;
        prefix?: string;
        operation?: string;
        denied?: boolean;
        failed?: boolean;
        admin?: boolean;
      };
      /** The `next` of an earlier answer. It leaves out the nodes that were missing there. */
      from?: {
        [name: string]: {
          [name: string]: {
            file: number;
            offset: number;
          };
        };
      };
    };
    answer: {
      /** The newest line comes first. */
      items: ReadonlyArray<{
        time: string;
        node: string;
        partition: number;
      }>;
      /** Null at the start of all logs. */
      next: {
        [name: string]: {
          [name: string]: {
            file: number;
            offset: number;
          };
        };
      } | null;
      /** Whether the part that was read has damaged lines, or reports dropped ones. */
      has_gaps: boolean;
      /** The nodes whose part is missing from the answer, wholly or for one partition. The node is null if a partition has no leader. */
      missing: ReadonlyArray<{
        node: string | null;
        partition: number | null;
        reason: string;
      }>;
    };
  };
  /** Add an alert receiver for all partitions of a cluster. */
  'alert-add-all': {
    request: {
      type: "mail" | "webhook" | "command";
      target: string;
      format?: "json" | "ntfy" | "slack";
      level: "info" | "warning" | "critical";
      /** The server that takes the mail. Without it, sendmail does. */
      smtp?: {
        host: string;
        port: number;
        /** `starttls` fails if the server does not offer it. */
        security: "tls" | "starttls" | "none";
        user?: string;
        password?: string;
        /** The default is the user if that is an address, and otherwise the recipient. */
        from?: string;
        /** The name in the greeting. The default is the machine's full name or its address. */
        helo?: string;
      };
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** Change one of a cluster's alert receivers; omitted fields keep their values. */
  'alert-set-all': {
    request: {
      id: number;
      to?: {
        type: "mail" | "webhook" | "command";
        target: string;
      };
      format?: "json" | "ntfy" | "slack";
      level?: "info" | "warning" | "critical";
      /** Null selects sendmail. */
      smtp?: {
        /** The mail server. Its `security` counts only if the host or the port is new. A new port never turns TLS off. */
        server?: {
          host: string;
          port: number;
          /** `starttls` fails if the server does not offer it. */
          security: "tls" | "starttls" | "none";
          user?: string;
        };
        /** `starttls` fails if the server does not offer it. */
        security?: "tls" | "starttls" | "none";
        /** Null removes the user too. */
        password?: string | null;
        from?: string | null;
        helo?: string | null;
      } | null;
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** Remove one of a cluster's alert receivers. */
  'alert-remove-all': {
    request: {
      id: number;
    };
    answer: {
      id: number;
      type: string;
      /** The address, the path, or the part of the URL that is no secret. */
      receiver: string;
      format: string | null;
      level: "info" | "warning" | "critical";
    };
  };
  /** List a cluster's alert receivers. */
  'alert-list-all': {
    request: Record<string, never>;
    answer: {
      /** The counts are those of the present leaders. */
      items: ReadonlyArray<{
        id: number;
        type: string;
        /** The address, the path, or the part of the URL that is no secret. */
        receiver: string;
        format: string | null;
        level: "info" | "warning" | "critical";
        pending: number;
        failures: number;
        error: string | null;
        delivered_at: number | null;
        dropped: number;
      }>;
      /** The nodes whose part is missing from the answer, wholly or for one partition. The node is null if a partition has no leader. */
      missing: ReadonlyArray<{
        node: string | null;
        partition: number | null;
        reason: string;
      }>;
    };
  };
  /** Have every node send a test message to one of the cluster's alert receivers, or to all. */
  'alert-test-all': {
    request: {
      id?: number;
    };
    answer: {
      items: ReadonlyArray<{
        /** The receiver's id. */
        id: number;
        receiver: string;
        /** Null if the receiver accepted the message. */
        error: string | null;
        node: string;
      }>;
      /** The nodes whose part is missing from the answer, wholly or for one partition. The node is null if a partition has no leader. */
      missing: ReadonlyArray<{
        node: string | null;
        partition: number | null;
        reason: string;
      }>;
    };
  };
  /** Change the given counts of the schedule that a partition adopts if it has never had one. */
  'snapshot-schedule-default': {
    request: {
      counts: {
        hourly?: number;
        daily?: number;
        weekly?: number;
        monthly?: number;
        yearly?: number;
      };
      /** The parts of the budget to change. A new schedule gets a default for those that are not given. */
      budget?: {
        /** The most space that snapshots may take, or "auto" for as much as is free: a share such as "20%", a size such as "512MiB", or "none". */
        max_history?: string;
        /** The least free space: a share such as "20%", a size such as "512MiB", or "none". */
        min_free?: string;
        /** The snapshots of this many days never give way. */
        keep_days?: number;
      };
    };
    answer: {
      hourly: number;
      daily: number;
      weekly: number;
      monthly: number;
      yearly: number;
    };
  };
  /** Add a disk or a witness. */
  'disk-add': {
    request: {
      /** An empty directory of the server, or the address of a store. */
      directory: string;
      /** The default is null. */
      zone?: string | null;
      /** The group of disks, for storage classes. */
      group?: string;
      /** The directory holds a copy of the index, and no shards. */
      witness?: boolean;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        state: "active" | "draining" | "failed";
      };
      /** For a removal: the disk has left the pool. Otherwise it leaves once no blob has a shard on it. */
      gone: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Report the usable space that each sensible code would have with one more disk. */
  'disk-preview': {
    request: {
      /** An empty directory of the server, or the address of a store. */
      directory: string;
      /** The default is null. */
      zone?: string | null;
      /** The group of disks, for storage classes. */
      group?: string;
    };
    answer: {
      codes: ReadonlyArray<{
        code: string;
        /** Null stands for all disks. */
        group: string | null;
        /** The pool or one of its classes has this code on these disks. */
        chosen: boolean;
        /** The size that df would show. */
        usable_bytes: number;
        /** The same without the new disk. Null unless the code is in use. */
        usable_bytes_before: number | null;
        /** An estimate of the room for new data, without a rebalance or a conversion. */
        free_bytes: number;
        /** The space on the disks that this code can never fill. */
        unusable_bytes: number;
      }>;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Start or cancel moving all shards off a disk. */
  'disk-drain': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
      /** The default is true. */
      on?: boolean;
      /** How far the drain gives way to users. */
      priority?: "low" | "normal" | "high";
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        state: "active" | "draining" | "failed";
      };
      /** For a removal: the disk has left the pool. Otherwise it leaves once no blob has a shard on it. */
      gone: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Replace a disk, and report the new one. */
  'disk-replace': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
      /** An empty directory of the server, or the address of a store. */
      directory: string;
      /** The default is false. */
      force?: boolean;
      /** The group of disks, for storage classes. */
      group?: string;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        state: "active" | "draining" | "failed";
      };
      /** For a removal: the disk has left the pool. Otherwise it leaves once no blob has a shard on it. */
      gone: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Remove a disk permanently. */
  'disk-remove': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
      /** The default is false. */
      force?: boolean;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        state: "active" | "draining" | "failed";
      };
      /** For a removal: the disk has left the pool. Otherwise it leaves once no blob has a shard on it. */
      gone: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Reset the error count of a disk, or of all disks. */
  'disk-clear': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk?: string;
    };
    answer: {
      disks: ReadonlyArray<{
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        cleared_errors: number;
      }>;
    };
  };
  /** Set the device type with which smartctl reads a disk, and read the disk's SMART state. */
  'disk-smart-type': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
      /** `auto`, or smartctl's type of a USB bridge, such as `sat`. */
      type: string;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
      };
      type: string;
      hardware: {
        /** The path of the device, such as /dev/sda. */
        device: string;
        model: string | null;
        serial: string | null;
        smart: "passed" | "failing" | null;
        /** Why the last attempt to read the device gave no verdict. */
        smart_error?: string;
        /** The device type that smartctl was given for that attempt. */
        smart_type?: string;
        readings?: {
          /** Sectors that could not be read, and wait to be rewritten. */
          pending_sectors: number | null;
          reallocated_sectors: number | null;
          uncorrectable_sectors: number | null;
          /** Errors that the device could not correct, in its whole life. */
          media_errors: number | null;
          /** The used share of an SSD's rated endurance. It may exceed 100. */
          wear_percent: number | null;
          temperature_celsius: number | null;
          /** The temperature that causes an alert. */
          temperature_limit_celsius: number | null;
        };
      } | null;
    };
  };
  /** Move the voters to a group of disks. */
  'index-place': {
    request: {
      /** A group of disks, or an empty text for all disks. */
      group: string;
    };
    answer: {
      group: string | null;
      voters: ReadonlyArray<string>;
    };
  };
  /** Take a disk offline for planned work, and close its files. */
  'offline': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        present: boolean;
        taken_offline: boolean;
        /** Why it is not present. */
        reason: string | null;
      };
      /** False if the disk was in that state already. */
      changed: boolean;
      /** Whether this daemon can run heal, which a read-only one cannot. */
      heals: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** End the planned work on a disk, and try to open it. */
  'online': {
    request: {
      /** The disk's number, its path or a prefix of its id. */
      disk: string;
    };
    answer: {
      disk: {
        number: number;
        id: string;
        role: "data" | "witness";
        /** Whether the disk is a voter. */
        voter: boolean;
        path: string;
        present: boolean;
        taken_offline: boolean;
        /** Why it is not present. */
        reason: string | null;
      };
      /** False if the disk was in that state already. */
      changed: boolean;
      /** Whether this daemon can run heal, which a read-only one cannot. */
      heals: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** List the background tasks. */
  'task-list': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        name: string;
        description: string;
        state: "idle" | "running" | "failing" | "held" | "stopped";
        /** Seconds since 1970. */
        last_success_at: number | null;
        /** Why the task fails or is held. */
        reason: string | null;
      }>;
    };
  };
  /** Accept the date that the clock shows. */
  'clock-trust': {
    request: Record<string, never>;
    answer: {
      /** Seconds since 1970. */
      now: number;
    };
  };
  /** Control or report a long job. */
  'job': {
    request: {
      /** One of scrub, heal, drain, rebalance, convert, dedup, compact, check, snapshot (an index backup) and export. */
      kind: string;
      action: "start" | "pause" | "resume" | "cancel" | "status";
      /** `rate` in bytes per second and `priority` (low, normal or high), which a start also changes in a running job; for a scrub `within`, the seconds in which it must end; for a check `depth` and `repair`; for an export `path`; for dedup `path` and `dryRun`. */
      options?: {
        [name: string]: unknown;
      };
    };
    answer: {
      job: {
        kind: string;
        state: "idle" | "waiting" | "running" | "paused" | "done" | "failed" | "cancelled";
        /** Present if the current run was given a priority. */
        priority?: "low" | "normal" | "high";
        doneBytes: number;
        doneItems: number;
        message: string | null;
        /** The result of the last finished run. */
        result: unknown;
        totalBytes: number;
        totalItems: number;
        ratePerSecond: number;
        secondsLeft: number | null;
        startedAt: number | null;
        finishedAt: number | null;
      };
      /** The finished runs, newest first. */
      history: ReadonlyArray<{
        outcome: "done" | "failed" | "cancelled";
        startedAt: number;
        finishedAt: number;
        doneBytes: number;
        doneItems: number;
        message: string | null;
        /** The result of the last finished run. */
        result: unknown;
      }>;
    };
  };
  /** Turn the setting `dedup` on or off. */
  'dedup-set': {
    request: {
      enabled: boolean;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: Record<string, never>;
  };
  /** Change the setting `scrub-interval` if `days` is given, and report it. */
  'scrub-schedule': {
    request: {
      /** 0 turns the schedule off. */
      days?: number;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      days: number;
      /** When the next scrub is due, in seconds since 1970. */
      next_at: number | null;
      /** A timer should start a scrub now. */
      is_due?: boolean;
      /** The pool began with this interval, and nobody has set it since. */
      is_preset?: boolean;
    };
  };
  /** List the findings of the last check, from the position `from`. */
  'findings': {
    request: {
      list: "found" | "steps" | "repaired" | "left";
      /** The default is 0. */
      from?: number;
    };
    answer: {
      findings: ReadonlyArray<{
        code: string;
        severity: "error" | "warning";
        message: string;
        /** What the repair does, if there is one. */
        repair?: string;
        /** The affected files, with one character for each byte. */
        paths: ReadonlyArray<string>;
        ino?: number;
        blob?: number;
        parent?: number;
        name?: string;
      }>;
      total: number;
    };
  };
  /** List the files with lost data, or with data that was given up. */
  'lost-list': {
    request: {
      /** The default is false. */
      givenUp?: boolean;
      /** The last file of the previous page. */
      after?: {
        ino: number;
        /** The id of the snapshot that holds it. */
        snapshot?: number;
      };
    };
    answer: {
      files: ReadonlyArray<{
        ino: number;
        /** The id of the snapshot that holds it. */
        snapshot?: number;
        /** From the root of the pool, with one character for each byte. Null if the file has no name. */
        path: string | null;
        /** The length of its extents that cannot be read. Parts of them may still be readable. */
        bytes: number;
        /** The offline disks whose return may make the file readable. If there are none, the file has lost data. The default is []. */
        waits_for?: ReadonlyArray<number>;
      }>;
      /** The list is cut off. */
      more: boolean;
    };
  };
  /** Put a file's lost data back from a copy on the server. */
  'lost-put-back': {
    request: {
      file: {
        ino: number;
        /** The id of the snapshot that holds it. */
        snapshot?: number;
      };
      copy: string;
      /** The default is false. */
      unverified?: boolean;
    };
    answer: {
      /** The bytes that were lost and are back. */
      bytes: number;
      /** What proves that these are the original bytes. */
      verified_by: ReadonlyArray<"etag" | "checksum" | "shard-digests">;
    };
  };
  /** Put back all lost data that a backup has. */
  'lost-from-backup': {
    request: {
      /** A backup of this pool. */
      name: string;
      /** The default is false. */
      unverified?: boolean;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Give up the lost data of files. */
  'lost-give-up': {
    request: {
      files: ReadonlyArray<{
        ino: number;
        /** The id of the snapshot that holds it. */
        snapshot?: number;
      }>;
    };
    answer: {
      bytes: number;
    };
  };
  /** Create or change a storage class. */
  'class-define': {
    request: {
      name: string;
      /** K+M. An omitted field is unchanged, or has its default in a new class. */
      code?: string;
      /** The zstd level, or 0 for none. */
      compression?: number;
      /** A group of disks, or an empty text for all disks. */
      disks?: string;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      name: string;
      /** K+M */
      code: string;
      /** off, or zstd:LEVEL */
      compression: string;
      /** The group of disks that holds its data, or null for all disks. */
      group: string | null;
      created: boolean;
      /** Whether a conversion is under way or waiting. */
      converting: boolean;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Remove a storage class that is not in use. */
  'class-remove': {
    request: {
      name: string;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: Record<string, never>;
  };
  /** Give a file or a tree a storage class. */
  'class-set': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      name: string;
    };
    answer: {
      class: {
        name: string;
        /** K+M */
        code: string;
        /** off, or zstd:LEVEL */
        compression: string;
        /** The group of disks that holds its data, or null for all disks. */
        group: string | null;
      };
      /** For a file: whether it awaits conversion. For a directory: whether anything in the pool does. */
      converting: boolean;
      is_directory?: boolean;
      /** Some change of class has not reached all of its files yet. */
      applying: boolean;
      /** The inodes that changes of class have visited since the pool was opened. */
      visited: number;
    };
  };
  /** Show the storage class of a file or directory. */
  'class-show': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
    };
    answer: {
      class: {
        name: string;
        /** K+M */
        code: string;
        /** off, or zstd:LEVEL */
        compression: string;
        /** The group of disks that holds its data, or null for all disks. */
        group: string | null;
      };
      /** For a file: whether it awaits conversion. For a directory: whether anything in the pool does. */
      converting: boolean;
      is_directory?: boolean;
      /** Some change of class has not reached all of its files yet. */
      applying: boolean;
      /** The inodes that changes of class have visited since the pool was opened. */
      visited: number;
    };
  };
  /** Begin a search of the pool for data that does not match its class. */
  'class-search': {
    request: Record<string, never>;
    answer: Record<string, never>;
  };
  /** Put disks into a group, or with an empty name into none. */
  'class-group': {
    request: {
      group: string;
      disks: ReadonlyArray<string>;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      group: string | null;
      disks: ReadonlyArray<number>;
      converting: boolean;
    };
  };
  /** Limit the bytes and inodes in a directory tree or a bucket. */
  'quota-set': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      /** A bucket, in place of `path`. */
      bucket?: string;
      /** Null means no limit, and an omitted limit is unchanged. */
      bytes?: number | null;
      /** Null means no limit, and an omitted limit is unchanged. */
      inodes?: number | null;
    };
    answer: {
      quotas: ReadonlyArray<{
        /** The path of the quota's directory. */
        path: string;
        directory: number;
        state: "active" | "counting";
        bytes_used: number;
        /** null: no limit. */
        bytes_limit: number | null;
        inodes_used: number;
        inodes_limit: number | null;
        /** The bucket whose directory this is, if any. */
        bucket?: string;
      }>;
      /** The value of `from` for the next page, or null after the last page. */
      next: number | null;
    };
  };
  /** List the quotas that apply to a file or directory, innermost first. */
  'quota-show': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      /** A bucket, in place of `path`. */
      bucket?: string;
    };
    answer: {
      quotas: ReadonlyArray<{
        /** The path of the quota's directory. */
        path: string;
        directory: number;
        state: "active" | "counting";
        bytes_used: number;
        /** null: no limit. */
        bytes_limit: number | null;
        inodes_used: number;
        inodes_limit: number | null;
        /** The bucket whose directory this is, if any. */
        bucket?: string;
      }>;
      /** The value of `from` for the next page, or null after the last page. */
      next: number | null;
    };
  };
  /** List the quotas of directories, including those of buckets. */
  'quota-list': {
    request: {
      /** The `next` of the previous page. The default is 0. */
      from?: number;
    };
    answer: {
      quotas: ReadonlyArray<{
        /** The path of the quota's directory. */
        path: string;
        directory: number;
        state: "active" | "counting";
        bytes_used: number;
        /** null: no limit. */
        bytes_limit: number | null;
        inodes_used: number;
        inodes_limit: number | null;
        /** The bucket whose directory this is, if any. */
        bucket?: string;
      }>;
      /** The value of `from` for the next page, or null after the last page. */
      next: number | null;
    };
  };
  /** Remove a directory's or a bucket's own quota. */
  'quota-clear': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      /** A bucket, in place of `path`. */
      bucket?: string;
    };
    answer: {
      quotas: ReadonlyArray<{
        /** The path of the quota's directory. */
        path: string;
        directory: number;
        state: "active" | "counting";
        bytes_used: number;
        /** null: no limit. */
        bytes_limit: number | null;
        inodes_used: number;
        inodes_limit: number | null;
        /** The bucket whose directory this is, if any. */
        bucket?: string;
      }>;
      /** The value of `from` for the next page, or null after the last page. */
      next: number | null;
      /** The directory's inode number. */
      directory?: number;
    };
  };
  /** Limit the bytes and inodes of an S3 user, a uid or a gid. */
  'quota-owner-set': {
    request: {
      /** An S3 user. Give exactly one of `user`, `uid` and `gid`. */
      user?: string;
      uid?: number;
      gid?: number;
      /** Null means no limit, and an omitted limit is unchanged. */
      bytes?: number | null;
      /** Null means no limit, and an omitted limit is unchanged. */
      inodes?: number | null;
    };
    answer: Record<string, never>;
  };
  /** Remove the quota of an S3 user, a uid or a gid. */
  'quota-owner-clear': {
    request: {
      /** An S3 user. Give exactly one of `user`, `uid` and `gid`. */
      user?: string;
      uid?: number;
      gid?: number;
    };
    answer: {
      /** False if there was no such quota. */
      cleared: boolean;
    };
  };
  /** List the quotas of buckets, S3 users, uids and gids. */
  'quota-usage': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
      /** Only quotas of this kind. */
      kind?: "bucket" | "user" | "uid" | "gid";
      /** Only quotas with this name. */
      name?: string;
    };
    answer: {
      items: ReadonlyArray<{
        kind: "bucket" | "user" | "uid" | "gid" | "directory";
        /** The name of a bucket or an S3 user, a uid, a gid, or the inode number of a directory. */
        name: string;
        /** Stands for the name in the metrics: the uid, the gid, the inode number of a directory, or a serial number. */
        id: number;
        /** `counting`: existing files are still being counted. `partial`: the partitions of a cluster have different limits, so set them again. */
        state: "active" | "counting" | "partial";
        bytes_used: number;
        /** null: no limit. */
        bytes_limit: number | null;
        inodes_used: number;
        inodes_limit: number | null;
        /** At least 90 % of a limit is used. */
        nearly_full: boolean;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Change the retention or the legal hold of a file or a tree. */
  'lock-set': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      /** With `ino`: its name, with one character for each byte. */
      name?: {
        parent: number;
        name: string;
      };
      lock: {
        /** Null removes the retention. `untilMs` is in milliseconds since 1970. */
        retention?: {
          mode: "governance" | "compliance";
          untilMs: number;
        } | null;
        legalHold?: boolean;
        bypassGovernance?: boolean;
      };
    };
    answer: {
      changed: number;
      /** The inodes that already had this lock, or a stricter one. */
      unchanged: number;
      /** The inodes whose retention forbids the change. `refusal` is the reason for the first. */
      refused: number;
      refusal?: string;
      /** The entries in the directories that were reached. */
      found: number;
      /** Where the next step continues. Empty after the last step. */
      cursor: ReadonlyArray<ReadonlyArray<number>>;
    };
  };
  /** Take the next step of lock-set. */
  'lock-tree': {
    request: {
      cursor: ReadonlyArray<ReadonlyArray<number>>;
      lock: {
        /** Null removes the retention. `untilMs` is in milliseconds since 1970. */
        retention?: {
          mode: "governance" | "compliance";
          untilMs: number;
        } | null;
        legalHold?: boolean;
        bypassGovernance?: boolean;
      };
    };
    answer: {
      changed: number;
      /** The inodes that already had this lock, or a stricter one. */
      unchanged: number;
      /** The inodes whose retention forbids the change. `refusal` is the reason for the first. */
      refused: number;
      refusal?: string;
      /** The entries in the directories that were reached. */
      found: number;
      /** Where the next step continues. Empty after the last step. */
      cursor: ReadonlyArray<ReadonlyArray<number>>;
    };
  };
  /** Show the lock of a file or directory. */
  'lock-show': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
    };
    answer: {
      holds_locks: boolean;
      /** When the last of them ends. It is null if there are none, or if one has no end. */
      holds_locks_until: string | null;
      /** True if the file or directory itself cannot be removed now. */
      locked: boolean;
      retention: {
        mode: "governance" | "compliance";
        until: string;
      } | null;
      legal_hold: boolean;
      immutable: boolean;
      append_only: boolean;
    };
  };
  /** Say whether any file or version in the pool is locked. */
  'lock-pool': {
    request: Record<string, never>;
    answer: {
      holds_locks: boolean;
      /** When the last of them ends. It is null if there are none, or if one has no end. */
      holds_locks_until: string | null;
    };
  };
  /** Show the blobs of a file, and the disk of each shard. */
  'where': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      /** The `next` of the previous page. The default is 0. */
      from?: number;
    };
    answer: {
      /** The file's storage class. */
      class?: string;
      size: number;
      pending_bytes: number;
      extents: number;
      inline_bytes: number;
      blobs: ReadonlyArray<{
        blob: number;
        /** K+M */
        code: string;
        /** The storage class under which it was stored. */
        class?: string;
        /** The number of the file's bytes in this blob. */
        file_bytes: number;
        /** Whether the blob is compressed. This and the next two describe the entire blob, which may hold other files too. */
        compressed?: boolean;
        content_bytes?: number;
        /** Without parity. */
        stored_bytes?: number;
        /** The other partition that stores the blob. The list of shards is then empty. */
        lender?: number;
        shards: ReadonlyArray<number | null>;
      }>;
      disks: ReadonlyArray<{
        number: number;
        path: string;
      }>;
      /** The value of `from` for the next page, or null after the last page. */
      next: number | null;
    };
  };
  /** Take a snapshot. */
  'snapshot-create': {
    request: {
      /** The default is the time. */
      name?: string;
      /** In a cluster, a node gives all parts of the new snapshot the same one. */
      identity?: string;
      /** The snapshot also keeps the excluded directories. */
      complete?: boolean;
    };
    answer: {
      name: string;
      created_at: number;
      /** Null unless a hold is in force. */
      held_until: number | null;
      /** The schedule took it, and may delete it. */
      scheduled: boolean;
      /** Only the undo snapshot of a restore or a rollback has it. */
      expires_at?: number;
      /** In a partition: the snapshot of the cluster that it is part of. */
      cluster?: {
        /** All parts have the same one, even if their names differ. */
        identity: string;
        /** How many the cluster had. */
        partitions: number;
        /** Keys may have moved between two parts in which this differs. */
        bucket_map: number;
      };
      /** The directories that it shows as empty, with the paths that they had. */
      excluded?: ReadonlyArray<string>;
    };
  };
  /** List the snapshots. */
  'snapshot-list': {
    request: {
      /** Counts the space that deleting each would free. The default is false. */
      sizes?: boolean;
    };
    answer: {
      items: ReadonlyArray<{
        name: string;
        created_at: number;
        /** Null unless a hold is in force. */
        held_until: number | null;
        /** The schedule took it, and may delete it. */
        scheduled: boolean;
        /** Only the undo snapshot of a restore or a rollback has it. */
        expires_at?: number;
        /** In a partition: the snapshot of the cluster that it is part of. */
        cluster?: {
          /** All parts have the same one, even if their names differ. */
          identity: string;
          /** How many the cluster had. */
          partitions: number;
          /** Keys may have moved between two parts in which this differs. */
          bucket_map: number;
        };
        /** The directories that it shows as empty, with the paths that they had. */
        excluded?: ReadonlyArray<string>;
        /** The paths that were removed from it afterwards. */
        purges?: ReadonlyArray<{
          /** Null if the record was damaged. */
          path: string | null;
          at: number;
          state: "running" | "done" | "incomplete";
        }>;
        /** The backup that keeps the snapshot, to find what has changed since. */
        base_of?: string;
        /** The file data that deleting only this snapshot would free. Null if it could not be counted. */
        freed_bytes: number | null;
      }>;
      /** The number of snapshots. */
      state: number;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Find what stands for another partition's snapshot. */
  'snapshot-at': {
    request: {
      /** When that snapshot was taken. */
      time: number;
    };
    answer: {
      /** The schedule's snapshot of the same hour. */
      scheduled: {
        name: string;
        created_at: number;
        /** Null unless a hold is in force. */
        held_until: number | null;
        /** The schedule took it, and may delete it. */
        scheduled: boolean;
        /** Only the undo snapshot of a restore or a rollback has it. */
        expires_at?: number;
        /** In a partition: the snapshot of the cluster that it is part of. */
        cluster?: {
          /** All parts have the same one, even if their names differ. */
          identity: string;
          /** How many the cluster had. */
          partitions: number;
          /** Keys may have moved between two parts in which this differs. */
          bucket_map: number;
        };
      } | null;
      /** False if this pool was created later. */
      existed: boolean;
    };
  };
  /** Tell whether this partition's snapshot has all that the cluster had at a path. */
  'snapshot-holds': {
    request: {
      name: string;
      /** The names from the root of the pool to a directory. The default is the entire pool. The default is []. */
      path?: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
    };
    answer: {
      whole: boolean;
    };
  };
  /** Tell whether a path of this partition is new or an empty directory, as a restore to it requires. */
  'snapshot-vacant': {
    request: {
      /** The names of the path that it gets. */
      to: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
    };
    answer: {
      vacant: boolean;
    };
  };
  /** Compare a snapshot with a later one, or with the present files. */
  'snapshot-diff': {
    request: {
      from: string;
      to?: string;
    };
    answer: {
      items: ReadonlyArray<{
        change: "added" | "changed" | "removed" | "renamed";
        type: "file" | "directory" | "symlink" | "special";
        path: string;
        /** The path that a renamed file leaves. */
        from: string | null;
      }>;
      /** Null unless some directories were not compared. */
      state: {
        excluded: ReadonlyArray<string>;
      } | null;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Put a file or a tree from a snapshot back, and list what could not be restored. */
  'snapshot-restore': {
    request: {
      name: string;
      /** The names from the root of the pool to what is restored. */
      path: ReadonlyArray<string>;
      /** The names of the path that it gets. */
      to: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** Restores permissions even if they grant more than the present ones. */
      oldPermissions?: boolean;
      /** The items also name what was left out on purpose. */
      omissions?: boolean;
      /** Which present files are replaced. Without it, all are at the old path, and any other path must be new. */
      overwrite?: "always" | "if-newer" | "never";
      /** `to` must be new even if it is the old path. */
      copy?: boolean;
      /** Puts back what the restore that took the snapshot has replaced, and nothing else. */
      undo?: boolean;
      /** Changes nothing, and tells what would happen. */
      dryRun?: boolean;
    };
    answer: {
      items: ReadonlyArray<{
        path: string;
        reason: string;
        kind: "permissions" | "s3-acl" | "lock" | "bucket" | "bucket-setting" | "version" | "quota" | "storage-class" | "path" | "part" | "open" | "not-in-snapshot";
      } | {
        path: string;
        reason: string;
      } | {
        path: string;
        replaced: boolean;
      }>;
      state: {
        files: number;
        bytes: number;
        unchanged: number;
        failed: number;
        versions: number;
        omitted: number;
        /** The files whose present state was replaced by another. */
        replaced?: number;
        /** The present files that `overwrite` has left as they are. */
        skipped?: number;
        /** The ways back to the replaced files. */
        undo?: ReadonlyArray<{
          /** The snapshot that keeps the replaced files. It expires after 14 days. */
          snapshot: string;
          /** The path in it that has them all. */
          path: string;
          /** The command that puts them back. */
          command: string;
        }>;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Check that a rollback is possible, and count what it would undo. */
  'snapshot-rollback-summary': {
    request: {
      name: string;
      /** The names from the root of the pool to a directory. The default is the entire pool. The default is []. */
      path?: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
    };
    answer: {
      items: ReadonlyArray<unknown>;
      /** The lines of the diff from the snapshot to the present that concern the directory, which the rollback undoes. */
      state: {
        added: number;
        changed: number;
        removed: number;
        renamed: number;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Take a snapshot of the present, return a tree to an earlier one, and list what stays different. */
  'snapshot-rollback': {
    request: {
      name: string;
      /** The names from the root of the pool to a directory. The default is the entire pool. The default is []. */
      path?: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** In a cluster, a node gives all parts of the new snapshot the same one. */
      identity?: string;
    };
    answer: {
      items: ReadonlyArray<{
        path: string;
        reason: string;
        /** What was left as it is on purpose. A path that failed has none. */
        kind?: string;
      }>;
      state: {
        /** The name of the snapshot that holds the state before the rollback. */
        present: string | null;
        /** The files, directories, versions and buckets that were put back, or that got their attributes back. */
        restored: number;
        removed: number;
        moved: number;
        /** The paths that still differ from the snapshot. */
        failed: number;
        omitted: number;
        /** An estimate of the work that is done, from 0 to 1. */
        fraction: number;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Delete a snapshot, and free the space that only it holds. */
  'snapshot-delete': {
    request: {
      name: string;
    };
    answer: {
      items: ReadonlyArray<unknown>;
      state: {
        /** The snapshot is gone, and its data is being freed. */
        deleted: boolean;
        /** The backup that keeps the snapshot, to find what has changed since. */
        base_of?: string;
        done_bytes: number;
        /** Null if it could not be counted. */
        total_bytes: number | null;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Fetch the next page of a list, a diff, a restore, a rollback or a deletion. */
  'snapshot-more': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<unknown>;
      state: unknown;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Prevent the deletion of a snapshot until a given time. */
  'snapshot-hold': {
    request: {
      name: string;
      /** Seconds since 1970. A hold can never be shortened. */
      until: number;
    };
    answer: {
      name: string;
      created_at: number;
      /** Null unless a hold is in force. */
      held_until: number | null;
      /** The schedule took it, and may delete it. */
      scheduled: boolean;
      /** Only the undo snapshot of a restore or a rollback has it. */
      expires_at?: number;
      /** In a partition: the snapshot of the cluster that it is part of. */
      cluster?: {
        /** All parts have the same one, even if their names differ. */
        identity: string;
        /** How many the cluster had. */
        partitions: number;
        /** Keys may have moved between two parts in which this differs. */
        bucket_map: number;
      };
    };
  };
  /** Change the given counts of the snapshot schedule and its budget, and report them. */
  'snapshot-schedule': {
    request: {
      counts?: {
        hourly?: number;
        daily?: number;
        weekly?: number;
        monthly?: number;
        yearly?: number;
      };
      /** The parts of the budget to change. A new schedule gets a default for those that are not given. */
      budget?: {
        /** The most space that snapshots may take, or "auto" for as much as is free: a share such as "20%", a size such as "512MiB", or "none". */
        max_history?: string;
        /** The least free space: a share such as "20%", a size such as "512MiB", or "none". */
        min_free?: string;
        /** The snapshots of this many days never give way. */
        keep_days?: number;
      };
      /** Changes nothing, and reports what would be. */
      dry_run?: boolean;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      /** How many periods of each kind keep a snapshot. */
      schedule: {
        hourly: number;
        daily: number;
        weekly: number;
        monthly: number;
        yearly: number;
      };
      /** Without a schedule, it is the one that a new schedule would get. It is absent if it cannot be read. */
      budget?: {
        /** The most space that snapshots may take, or "auto" for as much as is free: a share such as "20%", a size such as "512MiB", or "none". */
        max_history: string;
        /** The least free space: a share such as "20%", a size such as "512MiB", or "none". */
        min_free: string;
        /** The snapshots of this many days never give way. The default is 14. */
        keep_days?: number;
      };
      /** The snapshots that the new counts do not keep. */
      expired?: ReadonlyArray<string>;
      /** Why the schedule's last round failed. */
      failure: string | null;
    };
  };
  /** List the entries of a directory with their live data and their history, the largest first. */
  'du': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** The default is 10000. */
      limit?: number;
    };
    answer: {
      items: ReadonlyArray<{
        name: string;
        is_directory: boolean;
        /** False if only history has the name. */
        is_present: boolean;
        /** The directory is excluded from snapshots. */
        is_excluded: boolean;
        /** The present files, without directories. */
        files: number;
        /** The data of the present files, before redundancy. */
        live_bytes: number;
        /** The sum of the next two. */
        history_bytes: number;
        /** The data that only snapshots keep. */
        snapshot_bytes: number;
        /** The older versions of S3 objects. */
        version_bytes: number;
      }>;
      state: {
        /** The names that were examined so far. */
        examined: number;
        /** Null until the end. */
        result: {
          path: string;
          /** The sum of the entries, the rest, and what has no path. */
          total: {
            /** The present files, without directories. */
            files: number;
            /** The data of the present files, before redundancy. */
            live_bytes: number;
            /** The sum of the next two. */
            history_bytes: number;
            /** The data that only snapshots keep. */
            snapshot_bytes: number;
            /** The older versions of S3 objects. */
            version_bytes: number;
          };
          /** The entries beyond the limit. */
          rest: {
            entries: number;
            /** The present files, without directories. */
            files: number;
            /** The data of the present files, before redundancy. */
            live_bytes: number;
            /** The sum of the next two. */
            history_bytes: number;
            /** The data that only snapshots keep. */
            snapshot_bytes: number;
            /** The older versions of S3 objects. */
            version_bytes: number;
          };
          /** For the root: unfinished uploads, deleted files that are still open, and what deleted snapshots have yet to free. */
          unnamed: {
            /** The present files, without directories. */
            files: number;
            /** The data of the present files, before redundancy. */
            live_bytes: number;
            /** The sum of the next two. */
            history_bytes: number;
            /** The data that only snapshots keep. */
            snapshot_bytes: number;
            /** The older versions of S3 objects. */
            version_bytes: number;
          } | null;
        } | null;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** List the distinct versions that a file has in the snapshots and now, oldest first. */
  'snapshot-versions': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
    };
    answer: {
      items: ReadonlyArray<{
        type: "file" | "directory" | "symlink" | "special";
        size: number;
        modified_at: number;
        /** The file has this version now. */
        is_present: boolean;
        /** Some of its data is known to be unreadable. */
        is_damaged: boolean;
        /** The number of snapshots that have it. */
        snapshots: number;
        /** The oldest of them. */
        first: {
          name: string;
          created_at: number;
        } | null;
        /** The newest of them. */
        last: {
          name: string;
          created_at: number;
        } | null;
      }>;
      state: null;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Search the present files and all snapshots for a name. */
  'snapshot-find': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** A part of a name, or a name or a path with the wildcards of .gitignore. */
      name: string;
      /** A path matches in any case too, as a name always does. */
      ignoreCase?: boolean;
      /** The default is 1000. */
      limit?: number;
    };
    answer: {
      items: ReadonlyArray<{
        path: string;
        type: "file" | "directory" | "symlink" | "special";
        /** False if the path has been deleted or renamed. */
        is_present: boolean;
        /** The newest snapshot that has the path. */
        last: {
          name: string;
          created_at: number;
        } | null;
      }>;
      state: {
        /** The names that were examined so far. */
        examined: number;
        /** More paths match than the limit allows. */
        is_cut: boolean;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Exclude the contents of a directory from later snapshots, or include them again. */
  'snapshot-exclude': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      excluded: boolean;
    };
    answer: {
      path: string;
      /** False if the directory was already marked in this way. */
      changed: boolean;
    };
  };
  /** List the directories that are excluded from snapshots. */
  'snapshot-exclusions': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        path: string;
        /** Why snapshots keep its contents all the same. */
        obstacle: string | null;
      }>;
      state: null;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Check that a path can be purged, count what that would free, and list the snapshots that have it. */
  'snapshot-purge-summary': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** Leaves the path in snapshots that are held, instead of refusing. */
      skipHeld?: boolean;
      /** Leaves the path in the snapshots from which repositories and streams continue. */
      skipBases?: boolean;
    };
    answer: {
      items: ReadonlyArray<{
        name: string;
        /** Why the snapshot keeps the path. */
        kept: "held" | "base" | "mirror" | null;
        /** The backup whose next run replaces the snapshot. */
        backup?: string;
      }>;
      state: {
        /** The names that were examined so far. */
        examined: number;
        /** The names that were removed so far. */
        removed: number;
        /** The purge is in the index, and completes even if the command ends. */
        is_recorded: boolean;
        /** Null until everything is examined. */
        outcome: {
          path: string;
          files: number;
          /** The file data that the purge frees at least, before redundancy. */
          freed_bytes: number;
          /** The files that stay in snapshots under another path, and the name of one such snapshot. */
          elsewhere: {
            files: number;
            snapshot: string;
          } | null;
          /** The pool still has the path, or older versions of its keys. A purge leaves those. */
          is_present: boolean;
          /** The backups that cover the path. A purge changes none of their copies. */
          copies: ReadonlyArray<{
            backup: string;
            kind: "repository" | "mirror";
            /** Whether its last copy has the path. "perhaps" means that a pattern may exclude it, or that only older copies may. */
            has_path: "yes" | "perhaps";
            /** True if the backup's base is changed, so its next run reads all files again. */
            starts_over: boolean;
          }>;
          /** A snapshot from which "ostraka send" continues is changed. */
          changes_sent: boolean;
        } | null;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Remove a file or a tree from all snapshots, and list those that had it. */
  'snapshot-purge': {
    request: {
      /** The names from the root of the pool. */
      path: ReadonlyArray<string>;
      /** Any byte of a name may be written as %XX, which a name that is not UTF-8 needs. */
      escaped?: boolean;
      /** Leaves the path in snapshots that are held, instead of refusing. */
      skipHeld?: boolean;
      /** Leaves the path in the snapshots from which repositories and streams continue. */
      skipBases?: boolean;
    };
    answer: {
      items: ReadonlyArray<{
        name: string;
        /** Why the snapshot keeps the path. */
        kept: "held" | "base" | "mirror" | null;
        /** The backup whose next run replaces the snapshot. */
        backup?: string;
      }>;
      state: {
        /** The names that were examined so far. */
        examined: number;
        /** The names that were removed so far. */
        removed: number;
        /** The purge is in the index, and completes even if the command ends. */
        is_recorded: boolean;
        /** Null until everything is examined. */
        outcome: {
          path: string;
          files: number;
          /** The file data that the purge frees at least, before redundancy. */
          freed_bytes: number;
          /** The files that stay in snapshots under another path, and the name of one such snapshot. */
          elsewhere: {
            files: number;
            snapshot: string;
          } | null;
          /** The pool still has the path, or older versions of its keys. A purge leaves those. */
          is_present: boolean;
          /** The backups that cover the path. A purge changes none of their copies. */
          copies: ReadonlyArray<{
            backup: string;
            kind: "repository" | "mirror";
            /** Whether its last copy has the path. "perhaps" means that a pattern may exclude it, or that only older copies may. */
            has_path: "yes" | "perhaps";
            /** True if the backup's base is changed, so its next run reads all files again. */
            starts_over: boolean;
          }>;
          /** A snapshot from which "ostraka send" continues is changed. */
          changes_sent: boolean;
        } | null;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** List the backups and the mirrors. */
  'backup-list': {
    request: Record<string, never>;
    answer: {
      backups: ReadonlyArray<{
        name: string;
        /** The address of the backup of the whole cluster, if this is a part of one. */
        cluster_target?: string;
        /** A directory, or an ssh:// or s3:// address. It holds no secret. */
        target: string;
        /** The directory that is copied, from the root of the pool. */
        path: string;
        /** If it is present, only these directories are copied, and `path` is their common one. */
        paths?: ReadonlyArray<string>;
        /** The patterns of the paths that are left out. */
        exclude?: ReadonlyArray<string>;
        /** The contents of directories with a CACHEDIR.TAG are left out. */
        exclude_caches?: boolean;
        /** The interval between runs. Null for a backup that runs only on request. */
        every_seconds: number | null;
        /** Which points in time are kept, such as "hourly=24,daily=30". Null if every point in time is kept. */
        keep: string | null;
        limit_bytes_per_second: number | null;
        created_at: number;
        /** The newest copy that was found complete. */
        last_good: {
          /** The time of the snapshot that was copied. */
          at: number;
          finished_at: number;
          /** What the run sent to the destination. */
          sent_bytes: number;
          /** False for an incremental copy. */
          is_full: boolean;
        } | null;
        /** The last failure. Null unless the last run or check failed. */
        last_failure: {
          at: number;
          code: string;
          message: string;
        } | null;
        /** The last good copy, or the backup itself if it has none, is older than two intervals, or than `away_seconds`. */
        overdue: boolean;
        running: {
          step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
          /** The file data that was transferred or checked. */
          done_bytes: number;
          /** The file data to transfer or check. Null until the work has been measured. */
          total_bytes: number | null;
          /** The part of this step that is done, from 0 to 1. */
          fraction: number | null;
          seconds_left: number | null;
          /** The failure after which the transfer is trying again. */
          retrying?: string;
        } | null;
        /** The pool still equalled the last good copy at this time, so no run was needed. `overdue` counts from it. */
        unchanged_at?: number;
        damage?: {
          /** The time of the run or the check that has found it. */
          at: number;
          /** The last copy does not restore completely. */
          newest: boolean;
          /** The number of files that it lacks, if that is known. */
          files: number | null;
          /** The points that do not restore completely. */
          points: ReadonlyArray<string>;
          /** The objects of a store whose repair has failed. */
          unrepaired_objects: number;
        } | null;
        /** The settings of the bucket that could destroy the backup. */
        risks?: ReadonlyArray<{
          /** False if the setting cannot be read. */
          certain: boolean;
          message: string;
        }>;
        /** When the whole backup was last read back. */
        verified_at?: number | null;
        /** The period in which the runs read it all, or null. */
        verify_every_seconds?: number | null;
        /** The parity of new packs, in percent. Null for the default. */
        parity_percent?: number | null;
        accounts?: boolean;
        expire_others?: boolean;
        /** When the runs start, as HH:MM in `time_zone`. */
        time_of_day?: string;
        time_zone?: string;
        /** The disk is meant to be away, and its copy may get this old. */
        away_seconds?: number;
        /** True if a disk that is meant to be away is not there now. */
        is_away?: boolean;
        change_guard?: boolean;
        /** Nothing from before it expires until `backup-confirm`. */
        mass_change?: {
          /** The time of the last state before the change. */
          since: number;
          /** The time of the first state after it. */
          at: number;
          /** The number of files before it. */
          files: number;
          /** The share of them that has vanished or changed, or 0 if it is not known. */
          percent: number;
          /** The share is that of their bytes. */
          is_of_bytes?: boolean;
          /** The top folder to which the figures refer, unless they cover the whole backup. */
          folder?: string;
          /** The changes in other folders, and the latest ones since. */
          further?: ReadonlyArray<{
            /** The time of the last state before the change. */
            since: number;
            /** The time of the first state after it. */
            at: number;
            /** The number of files before it. */
            files: number;
            /** The share of them that has vanished or changed, or 0 if it is not known. */
            percent: number;
            /** The share is that of their bytes. */
            is_of_bytes?: boolean;
            /** The top folder to which the figures refer, unless they cover the whole backup. */
            folder?: string;
          }>;
        };
        /** Something else has removed points from the destination. It stays until `backup-confirm`. */
        vanished_points?: {
          /** When it was last noticed. */
          at: number;
          count: number;
        };
        /** The free space of the destination. A bucket does not tell it. */
        free_space?: {
          bytes: number;
          /** When it was measured. */
          at: number;
        };
        /** In the status, it is present while the destination will soon be full. */
        filling?: {
          growth_bytes_per_day: number;
          /** The whole days until no space is free, if the growth goes on. */
          days_left: number;
        };
        /** The file from which a command has read the key, and whether the key was changed since. */
        key_file?: {
          path: string;
          is_replaced: boolean;
        };
      }>;
      replicas: ReadonlyArray<{
        /** The read-only directory, from the root of the pool. */
        path: string;
        /** The sending pool's id and the path there. */
        source: {
          pool: string;
          path: string;
        } | null;
        /** The time of the sender's snapshot that the mirror shows. It is null before the first is complete. */
        state_at: number | null;
        received_at: number | null;
        /** `incomplete` is running or can be resumed. */
        transfer: "incomplete" | "applying" | null;
        /** Present for an unfinished restore, whose directory is no mirror afterwards. */
        is_restore?: boolean;
        /** Why received changes cannot be applied. The mirror shows the old state meanwhile. */
        failure: string | null;
      }>;
    };
  };
  /** Read the header of a repository, from which the command derives the repository's key. */
  'backup-header': {
    request: {
      /** /DIR, ssh://HOST/POOL/DIR or s3://BUCKET/PREFIX?endpoint=URL */
      address: string;
      /** The keys for a store. Without them, the daemon uses AWS's credentials file. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      };
    };
    answer: {
      /** The header of the repository. Null if the place is empty, or is a directory that does not exist yet. */
      header: {
        format: "ostraka-backup";
        version: number;
        id: string;
        keyCheck: string;
        slots: ReadonlyArray<{
          number: number;
          kind: "passphrase" | "key-file" | "recovery";
          created: string;
          argon2id?: {
            memoryKiB: number;
            passes: number;
            lanes: number;
          };
          salt: string;
          wrapped: string;
        }>;
      } | null;
    };
  };
  /** Define a backup, once its destination has answered. */
  'backup-add': {
    request: {
      name: string;
      /** /DIR, ssh://HOST/POOL/DIR or s3://BUCKET/PREFIX?endpoint=URL */
      address: string;
      /** What opens a repository. The command derives it from the header and the key of the backup. */
      key?: {
        store: string;
        master?: string;
        slot?: {
          number: number;
          kind: "passphrase" | "key-file" | "recovery";
          created: string;
          argon2id?: {
            memoryKiB: number;
            passes: number;
            lanes: number;
          };
          salt: string;
          wrapped: string;
        };
      };
      /** The keys for a store. Without them, the daemon uses AWS's credentials file. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      };
      /** In bytes for each second. */
      limit?: number;
      /** Creates the repository with this header. */
      header?: {
        format: "ostraka-backup";
        version: number;
        id: string;
        keyCheck: string;
        slots: ReadonlyArray<{
          number: number;
          kind: "passphrase" | "key-file" | "recovery";
          created: string;
          argon2id?: {
            memoryKiB: number;
            passes: number;
            lanes: number;
          };
          salt: string;
          wrapped: string;
        }>;
      };
      /** The text of the key, in place of `key` and `header`, or null for no encryption. The daemon opens or creates the repository. */
      secret?: string | null;
      /** The default is `/`. */
      path?: string;
      /** Several paths, in place of `path`. */
      paths?: ReadonlyArray<string>;
      /** In seconds. With null, or without it in a new backup, it runs only on request. */
      every?: number | null;
      /** Lines of a .gitignore file at the root of the pool. They follow the earlier ones. */
      exclude?: ReadonlyArray<string>;
      /** Removes the earlier patterns. */
      clearExcludes?: boolean;
      /** Leaves out the contents of directories with a CACHEDIR.TAG. */
      excludeCaches?: boolean;
      /** The time of the runs, as HH:MM in the machine's zone. A backup without an interval then runs daily. */
      at?: string | null;
      /** The disk is meant to be away, and its copy may get this many seconds old. A run starts when it returns, and a backup without an interval then runs daily. */
      away?: number | null;
      /** If most files vanish or change, nothing earlier expires until `backup-confirm`. A new backup has it. */
      changeGuard?: boolean;
      /** The file on the pool's machine that holds the key. Only `doctor` reads it. */
      keyFile?: string;
      /** Without it, nothing expires. */
      keep?: {
        /** The default is 0. */
        hourly?: number;
        /** The default is 0. */
        daily?: number;
        /** The default is 0. */
        weekly?: number;
        /** The default is 0. */
        monthly?: number;
        /** The default is 0. */
        yearly?: number;
        last?: number;
      };
      /** Users, keys and policies are copied too. An encrypted repository always gets them. */
      accounts?: boolean;
      /** `keep` also applies to the points that other pools have written to the repository. The default is false. */
      expireOthers?: boolean;
      /** The parity of new packs in a repository, in percent. The default is 5, and 0 is none. */
      parity?: number;
      /** The seconds in which runs read the whole backup back. The default is 30 days, and 0 is never. */
      verifyEvery?: number;
      /** The default is false. */
      replace?: boolean;
      /** Changes nothing, and tells what would happen. */
      dryRun?: boolean;
      /** If the destination holds another pool's files, which this pool has not restored, the request fails with the subcode `not-restored`. Otherwise that is a warning. */
      refuseUnrestored?: boolean;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      name: string;
      /** The address of the backup of the whole cluster, if this is a part of one. */
      cluster_target?: string;
      /** A directory, or an ssh:// or s3:// address. It holds no secret. */
      target: string;
      /** The directory that is copied, from the root of the pool. */
      path: string;
      /** If it is present, only these directories are copied, and `path` is their common one. */
      paths?: ReadonlyArray<string>;
      /** The patterns of the paths that are left out. */
      exclude?: ReadonlyArray<string>;
      /** The contents of directories with a CACHEDIR.TAG are left out. */
      exclude_caches?: boolean;
      /** The interval between runs. Null for a backup that runs only on request. */
      every_seconds: number | null;
      /** Which points in time are kept, such as "hourly=24,daily=30". Null if every point in time is kept. */
      keep: string | null;
      limit_bytes_per_second: number | null;
      created_at: number;
      /** The newest copy that was found complete. */
      last_good: {
        /** The time of the snapshot that was copied. */
        at: number;
        finished_at: number;
        /** What the run sent to the destination. */
        sent_bytes: number;
        /** False for an incremental copy. */
        is_full: boolean;
      } | null;
      /** The last failure. Null unless the last run or check failed. */
      last_failure: {
        at: number;
        code: string;
        message: string;
      } | null;
      /** The last good copy, or the backup itself if it has none, is older than two intervals, or than `away_seconds`. */
      overdue: boolean;
      running: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      } | null;
      /** The pool still equalled the last good copy at this time, so no run was needed. `overdue` counts from it. */
      unchanged_at?: number;
      damage?: {
        /** The time of the run or the check that has found it. */
        at: number;
        /** The last copy does not restore completely. */
        newest: boolean;
        /** The number of files that it lacks, if that is known. */
        files: number | null;
        /** The points that do not restore completely. */
        points: ReadonlyArray<string>;
        /** The objects of a store whose repair has failed. */
        unrepaired_objects: number;
      } | null;
      /** The settings of the bucket that could destroy the backup. */
      risks?: ReadonlyArray<{
        /** False if the setting cannot be read. */
        certain: boolean;
        message: string;
      }>;
      /** When the whole backup was last read back. */
      verified_at?: number | null;
      /** The period in which the runs read it all, or null. */
      verify_every_seconds?: number | null;
      /** The parity of new packs, in percent. Null for the default. */
      parity_percent?: number | null;
      accounts?: boolean;
      expire_others?: boolean;
      /** When the runs start, as HH:MM in `time_zone`. */
      time_of_day?: string;
      time_zone?: string;
      /** The disk is meant to be away, and its copy may get this old. */
      away_seconds?: number;
      /** True if a disk that is meant to be away is not there now. */
      is_away?: boolean;
      change_guard?: boolean;
      /** Nothing from before it expires until `backup-confirm`. */
      mass_change?: {
        /** The time of the last state before the change. */
        since: number;
        /** The time of the first state after it. */
        at: number;
        /** The number of files before it. */
        files: number;
        /** The share of them that has vanished or changed, or 0 if it is not known. */
        percent: number;
        /** The share is that of their bytes. */
        is_of_bytes?: boolean;
        /** The top folder to which the figures refer, unless they cover the whole backup. */
        folder?: string;
        /** The changes in other folders, and the latest ones since. */
        further?: ReadonlyArray<{
          /** The time of the last state before the change. */
          since: number;
          /** The time of the first state after it. */
          at: number;
          /** The number of files before it. */
          files: number;
          /** The share of them that has vanished or changed, or 0 if it is not known. */
          percent: number;
          /** The share is that of their bytes. */
          is_of_bytes?: boolean;
          /** The top folder to which the figures refer, unless they cover the whole backup. */
          folder?: string;
        }>;
      };
      /** Something else has removed points from the destination. It stays until `backup-confirm`. */
      vanished_points?: {
        /** When it was last noticed. */
        at: number;
        count: number;
      };
      /** The free space of the destination. A bucket does not tell it. */
      free_space?: {
        bytes: number;
        /** When it was measured. */
        at: number;
      };
      /** In the status, it is present while the destination will soon be full. */
      filling?: {
        growth_bytes_per_day: number;
        /** The whole days until no space is free, if the growth goes on. */
        days_left: number;
      };
      /** The file from which a command has read the key, and whether the key was changed since. */
      key_file?: {
        path: string;
        is_replaced: boolean;
      };
      warnings?: ReadonlyArray<string>;
      recovery?: {
        address: string;
        /** The directories that are copied, separated by commas. */
        path: string;
        /** The directory that a restore must go into, so that each file gets its old path. */
        top?: string;
        /** What the backup leaves out, in words. */
        excluded?: string;
        /** The fingerprint of the backup's key. Null if the backup has no key. */
        key_fingerprint: string | null;
        accounts: boolean;
        pool_is_encrypted: boolean;
        /** What the backup needs of the daemon's environment. The value of a secret is null. */
        variables: ReadonlyArray<{
          name: string;
          value: string | null;
        }>;
      };
      /** The points in time that the next run deletes. Null if the destination has not answered, and absent unless the request may make points expire. */
      expiring_points?: number | null;
      /** What each pattern matches now. `backup-set` tells if the request has patterns or paths. */
      matches?: ReadonlyArray<{
        pattern: string;
        /** The names that it matches. A directory stands for all that it holds. */
        count: number;
        /** The first of them. A directory ends with a slash. */
        examples: ReadonlyArray<string>;
        /** False if the search has ended early, so that there may be more. */
        is_complete: boolean;
      }>;
    };
  };
  /** Change a backup; omitted fields keep their values, and null removes one. */
  'backup-set': {
    request: {
      name: string;
      /** The place to which the destination has moved. */
      address?: string;
      /** The keys for a store. Without them, the daemon uses AWS's credentials file. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      };
      /** Several paths, in place of `path`. */
      paths?: ReadonlyArray<string>;
      /** In seconds. */
      every?: number | null;
      /** Lines of a .gitignore file at the root of the pool. They follow the earlier ones. */
      exclude?: ReadonlyArray<string>;
      /** Removes the earlier patterns. */
      clearExcludes?: boolean;
      /** Leaves out the contents of directories with a CACHEDIR.TAG. */
      excludeCaches?: boolean;
      /** The time of the runs, as HH:MM in the machine's zone. A backup without an interval then runs daily. */
      at?: string | null;
      /** The disk is meant to be away, and its copy may get this many seconds old. A run starts when it returns, and a backup without an interval then runs daily. */
      away?: number | null;
      /** If most files vanish or change, nothing earlier expires until `backup-confirm`. A new backup has it. */
      changeGuard?: boolean;
      /** The periods that it omits keep their counts. */
      keep?: {
        last?: number;
        hourly?: number;
        daily?: number;
        weekly?: number;
        monthly?: number;
        yearly?: number;
      } | null;
      limit?: number | null;
      accounts?: boolean;
      expireOthers?: boolean;
      /** In percent. 0 is none. */
      parity?: number;
      /** In seconds. 0 is never. */
      verifyEvery?: number;
      /** Changes nothing, and tells what would happen. */
      dryRun?: boolean;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      name: string;
      /** The address of the backup of the whole cluster, if this is a part of one. */
      cluster_target?: string;
      /** A directory, or an ssh:// or s3:// address. It holds no secret. */
      target: string;
      /** The directory that is copied, from the root of the pool. */
      path: string;
      /** If it is present, only these directories are copied, and `path` is their common one. */
      paths?: ReadonlyArray<string>;
      /** The patterns of the paths that are left out. */
      exclude?: ReadonlyArray<string>;
      /** The contents of directories with a CACHEDIR.TAG are left out. */
      exclude_caches?: boolean;
      /** The interval between runs. Null for a backup that runs only on request. */
      every_seconds: number | null;
      /** Which points in time are kept, such as "hourly=24,daily=30". Null if every point in time is kept. */
      keep: string | null;
      limit_bytes_per_second: number | null;
      created_at: number;
      /** The newest copy that was found complete. */
      last_good: {
        /** The time of the snapshot that was copied. */
        at: number;
        finished_at: number;
        /** What the run sent to the destination. */
        sent_bytes: number;
        /** False for an incremental copy. */
        is_full: boolean;
      } | null;
      /** The last failure. Null unless the last run or check failed. */
      last_failure: {
        at: number;
        code: string;
        message: string;
      } | null;
      /** The last good copy, or the backup itself if it has none, is older than two intervals, or than `away_seconds`. */
      overdue: boolean;
      running: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      } | null;
      /** The pool still equalled the last good copy at this time, so no run was needed. `overdue` counts from it. */
      unchanged_at?: number;
      damage?: {
        /** The time of the run or the check that has found it. */
        at: number;
        /** The last copy does not restore completely. */
        newest: boolean;
        /** The number of files that it lacks, if that is known. */
        files: number | null;
        /** The points that do not restore completely. */
        points: ReadonlyArray<string>;
        /** The objects of a store whose repair has failed. */
        unrepaired_objects: number;
      } | null;
      /** The settings of the bucket that could destroy the backup. */
      risks?: ReadonlyArray<{
        /** False if the setting cannot be read. */
        certain: boolean;
        message: string;
      }>;
      /** When the whole backup was last read back. */
      verified_at?: number | null;
      /** The period in which the runs read it all, or null. */
      verify_every_seconds?: number | null;
      /** The parity of new packs, in percent. Null for the default. */
      parity_percent?: number | null;
      accounts?: boolean;
      expire_others?: boolean;
      /** When the runs start, as HH:MM in `time_zone`. */
      time_of_day?: string;
      time_zone?: string;
      /** The disk is meant to be away, and its copy may get this old. */
      away_seconds?: number;
      /** True if a disk that is meant to be away is not there now. */
      is_away?: boolean;
      change_guard?: boolean;
      /** Nothing from before it expires until `backup-confirm`. */
      mass_change?: {
        /** The time of the last state before the change. */
        since: number;
        /** The time of the first state after it. */
        at: number;
        /** The number of files before it. */
        files: number;
        /** The share of them that has vanished or changed, or 0 if it is not known. */
        percent: number;
        /** The share is that of their bytes. */
        is_of_bytes?: boolean;
        /** The top folder to which the figures refer, unless they cover the whole backup. */
        folder?: string;
        /** The changes in other folders, and the latest ones since. */
        further?: ReadonlyArray<{
          /** The time of the last state before the change. */
          since: number;
          /** The time of the first state after it. */
          at: number;
          /** The number of files before it. */
          files: number;
          /** The share of them that has vanished or changed, or 0 if it is not known. */
          percent: number;
          /** The share is that of their bytes. */
          is_of_bytes?: boolean;
          /** The top folder to which the figures refer, unless they cover the whole backup. */
          folder?: string;
        }>;
      };
      /** Something else has removed points from the destination. It stays until `backup-confirm`. */
      vanished_points?: {
        /** When it was last noticed. */
        at: number;
        count: number;
      };
      /** The free space of the destination. A bucket does not tell it. */
      free_space?: {
        bytes: number;
        /** When it was measured. */
        at: number;
      };
      /** In the status, it is present while the destination will soon be full. */
      filling?: {
        growth_bytes_per_day: number;
        /** The whole days until no space is free, if the growth goes on. */
        days_left: number;
      };
      /** The file from which a command has read the key, and whether the key was changed since. */
      key_file?: {
        path: string;
        is_replaced: boolean;
      };
      warnings: ReadonlyArray<string>;
      /** What each pattern matches now. `backup-set` tells if the request has patterns or paths. */
      matches?: ReadonlyArray<{
        pattern: string;
        /** The names that it matches. A directory stands for all that it holds. */
        count: number;
        /** The first of them. A directory ends with a slash. */
        examples: ReadonlyArray<string>;
        /** False if the search has ended early, so that there may be more. */
        is_complete: boolean;
      }>;
      /** The points in time that the next run deletes. Null if the destination has not answered, and absent unless the request may make points expire. */
      expiring_points?: number | null;
    };
  };
  /** Return what a new machine must know to restore a backup. */
  'backup-sheet': {
    request: {
      name: string;
    };
    answer: {
      address: string;
      /** The directories that are copied, separated by commas. */
      path: string;
      /** The directory that a restore must go into, so that each file gets its old path. */
      top?: string;
      /** What the backup leaves out, in words. */
      excluded?: string;
      /** The fingerprint of the backup's key. Null if the backup has no key. */
      key_fingerprint: string | null;
      accounts: boolean;
      pool_is_encrypted: boolean;
      /** What the backup needs of the daemon's environment. The value of a secret is null. */
      variables: ReadonlyArray<{
        name: string;
        value: string | null;
      }>;
      /** The recovery sheet, as the command prints it. */
      sheet?: string;
    };
  };
  /** Replace the key that opens a backup's repository. */
  'backup-change-key': {
    request: {
      name: string;
      /** The command derives it from the new key. */
      slotKey: {
        argon2id?: {
          memoryKiB: number;
          passes: number;
          lanes: number;
        };
        salt: string;
        key: string;
      };
      /** The file on the pool's machine that holds the key. Only `doctor` reads it. */
      keyFile?: string;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      recovery: {
        address: string;
        /** The directories that are copied, separated by commas. */
        path: string;
        /** The directory that a restore must go into, so that each file gets its old path. */
        top?: string;
        /** What the backup leaves out, in words. */
        excluded?: string;
        /** The fingerprint of the backup's key. Null if the backup has no key. */
        key_fingerprint: string | null;
        accounts: boolean;
        pool_is_encrypted: boolean;
        /** What the backup needs of the daemon's environment. The value of a secret is null. */
        variables: ReadonlyArray<{
          name: string;
          value: string | null;
        }>;
      };
      /** The store has not let an earlier header be deleted. Later runs try again. */
      old_key_opens: boolean;
    };
  };
  /** List a directory of a point in a backup's repository, by the bytes of the names. */
  'backup-files': {
    request: {
      name: string;
      /** A point as `backup-points` names it. The default is as in `backup-restore`. */
      point?: string;
      /** From the top of what was copied. Write a byte that is not UTF-8 as `\xNN`. The default is "/". */
      path?: string;
      /** The `next` of the page before. */
      after?: string;
    };
    answer: {
      point: {
        /** The point's number in a repository, or the name of its snapshot in the other machine's pool. */
        point: string;
        /** The id of the state of the tree, which is the same wherever that is kept. */
        state: string;
        /** The time of the sender's snapshot. */
        at: number;
        /** The sum of the sizes of the files. Only a repository knows this and the next two. */
        bytes: number | null;
        added_bytes: number | null;
        files: number | null;
        /** The id of the pool that has written it to a repository. */
        pool?: string | null;
        /** The directories of that pool which it holds. Only a repository knows them. */
        paths?: ReadonlyArray<string>;
        /** Points with the same id leave out the same files, and one without leaves out none. */
        exclusions_id?: string;
        /** Most files had vanished or changed since this time, and nobody had confirmed that. */
        unconfirmed_since?: number;
        /** The paths that the mirror's pool has purged from it. */
        purged?: ReadonlyArray<string>;
        /** Whether the backup's last check has found it incomplete. */
        damaged?: boolean;
        /** Why a restore does not take it unasked, if the points before it are better. */
        doubt?: "empty" | "damaged" | "unconfirmed" | "smaller";
      };
      items: ReadonlyArray<{
        /** From the top of what was copied. A byte B that is not UTF-8 is the code unit 0xdc00 + B. */
        path: string;
        type: "file" | "directory" | "symlink" | "special";
        /** The size in bytes, or 0 for a directory. */
        size: number;
        /** The permissions, in octal. */
        mode: string;
        uid: number;
        gid: number;
        modified_at: number;
        /** The target of a symbolic link. */
        target?: string;
      }>;
      /** The `after` of the next page. */
      next: string | null;
      /** What damage keeps from being listed. */
      incomplete?: {
        count: number;
        /** A long list is cut off. */
        paths: ReadonlyArray<string>;
      };
    };
  };
  /** Remove a backup and its snapshots, and leave its destination as it is. */
  'backup-remove': {
    request: {
      name: string;
      /** The default is false. */
      keepSnapshots?: boolean;
      /** In a cluster: whether it concerns all partitions, or only the one that is asked. The default is what the name of the pool stands for. */
      partitions?: "all" | "one";
    };
    answer: {
      name: string;
      /** The snapshots that were kept, or cannot be deleted now. */
      snapshots_left: ReadonlyArray<string>;
    };
  };
  /** Accept a change of most files, so that points and snapshots expire again, and vanished points. */
  'backup-confirm': {
    request: {
      name: string;
    };
    answer: {
      name: string;
      /** False if no such change was waiting. */
      confirmed: boolean;
      /** The change of files that is now confirmed. */
      mass_change?: {
        /** The time of the last state before the change. */
        since: number;
        /** The time of the first state after it. */
        at: number;
        /** The number of files before it. */
        files: number;
        /** The share of them that has vanished or changed, or 0 if it is not known. */
        percent: number;
        /** The share is that of their bytes. */
        is_of_bytes?: boolean;
        /** The top folder to which the figures refer, unless they cover the whole backup. */
        folder?: string;
        /** The changes in other folders, and the latest ones since. */
        further?: ReadonlyArray<{
          /** The time of the last state before the change. */
          since: number;
          /** The time of the first state after it. */
          at: number;
          /** The number of files before it. */
          files: number;
          /** The share of them that has vanished or changed, or 0 if it is not known. */
          percent: number;
          /** The share is that of their bytes. */
          is_of_bytes?: boolean;
          /** The top folder to which the figures refer, unless they cover the whole backup. */
          folder?: string;
        }>;
      };
    };
  };
  /** List the points in time at a backup's destination, oldest first. */
  'backup-points': {
    request: {
      name: string;
      /** The number of points to skip. The default is 0. */
      from?: number;
    };
    answer: {
      items: ReadonlyArray<{
        /** The point's number in a repository, or the name of its snapshot in the other machine's pool. */
        point: string;
        /** The id of the state of the tree, which is the same wherever that is kept. */
        state: string;
        /** The time of the sender's snapshot. */
        at: number;
        /** The sum of the sizes of the files. Only a repository knows this and the next two. */
        bytes: number | null;
        added_bytes: number | null;
        files: number | null;
        /** The id of the pool that has written it to a repository. */
        pool?: string | null;
        /** The directories of that pool which it holds. Only a repository knows them. */
        paths?: ReadonlyArray<string>;
        /** Points with the same id leave out the same files, and one without leaves out none. */
        exclusions_id?: string;
        /** Most files had vanished or changed since this time, and nobody had confirmed that. */
        unconfirmed_since?: number;
        /** The paths that the mirror's pool has purged from it. */
        purged?: ReadonlyArray<string>;
        /** Whether the backup's last check has found it incomplete. */
        damaged?: boolean;
        /** Why a restore does not take it unasked, if the points before it are better. */
        doubt?: "empty" | "damaged" | "unconfirmed" | "smaller";
      }>;
      /** The `from` of the next page. */
      next: number | null;
    };
  };
  /** Run a backup now. */
  'backup-run': {
    request: {
      name: string;
      /** The other pool's directory loses its own changes, which a snapshot keeps. The default is false. */
      force?: boolean;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Read a backup's copy, to prove that it restores. */
  'backup-check': {
    request: {
      name: string;
      /** Checks only the newest point. The default is false. */
      latest?: boolean;
      /** Reads no file data from a repository. The default is false. */
      quick?: boolean;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Remove points in time from a backup's repository. */
  'backup-forget': {
    request: {
      name: string;
      /** The numbers of the points to remove, or `damaged` for those that do not restore completely. */
      points: ReadonlyArray<string> | "damaged";
      /** Also removes the points that may hold the last copy of some files. */
      lastCopy?: boolean;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Restore a point in time, or some of its files, into a directory. */
  'backup-restore': {
    request: {
      /** A backup of this pool, in place of `address`, `key` and `credentials`. */
      name?: string;
      /** /DIR, ssh://HOST/POOL/DIR or s3://BUCKET/PREFIX?endpoint=URL */
      address?: string;
      /** What opens a repository. The command derives it from the header and the key of the backup. */
      key?: {
        store: string;
        master?: string;
        slot?: {
          number: number;
          kind: "passphrase" | "key-file" | "recovery";
          created: string;
          argon2id?: {
            memoryKiB: number;
            passes: number;
            lanes: number;
          };
          salt: string;
          wrapped: string;
        };
      };
      /** The keys for a store. Without them, the daemon uses AWS's credentials file. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      };
      /** In bytes for each second. */
      limit?: number;
      /** A path from the root of the pool. */
      into: string;
      /** Restores the S3 users, keys and policies. A full restore from a repository into an empty pool does so by default, unless a token asks for it. */
      accounts?: boolean;
      /** A directory or a file, from the top of the tree that was copied. The default is "/". */
      path?: string;
      /** Several paths, in place of `path`. */
      paths?: ReadonlyArray<string>;
      /** Brings back locks, buckets, versions and permissions as they were, wherever the files go. */
      exact?: boolean;
      /** Which present files are replaced. Without it, none is, and only named files join those that `into` has. */
      overwrite?: "always" | "if-newer" | "never";
      /** Changes nothing, and tells what would happen. */
      dryRun?: boolean;
      /** Seconds since 1970. The default is the newest point, which is refused if it is doubtful. The largest value takes it anyway. */
      at?: number;
      /** A point as `backup-points` names it. */
      point?: string;
      /** The start of the id of the pool whose points count. With `name`, the default is this pool. */
      source?: string;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Fetch the progress or the outcome of a run, a check or a restore. */
  'backup-more': {
    request: {
      /** Returns an outcome that lacks some files, which is otherwise an error. */
      incomplete?: boolean;
    };
    answer: {
      progress: {
        step: "connecting" | "sending" | "receiving" | "publishing" | "expiring" | "checking";
        /** The file data that was transferred or checked. */
        done_bytes: number;
        /** The file data to transfer or check. Null until the work has been measured. */
        total_bytes: number | null;
        /** The part of this step that is done, from 0 to 1. */
        fraction: number | null;
        seconds_left: number | null;
        /** The failure after which the transfer is trying again. */
        retrying?: string;
      };
      done: boolean;
      /** The result of the work. It is null until the work is done, and then has the field of its kind. */
      outcome: {
        sent?: {
          snapshot: string;
          since: string | null;
          path: string;
          sent_bytes: number;
          /** The directories whose contents the snapshot, and so the stream, lacks. */
          excluded?: ReadonlyArray<string>;
          /** The paths that were purged from the snapshot, beginning at the sent directory. */
          purged?: ReadonlyArray<string>;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
        };
        received?: {
          into: string;
          /** The snapshot of this pool that holds the new state. It is empty after the restore of a plain copy. */
          snapshot: string;
          /** The time of the sender's snapshot. */
          state_at: number;
          is_full: boolean;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
          /** What the old pool had, and a restore has not brought back. */
          not_restored?: ReadonlyArray<string>;
          /** Only a dry run and a restore among other files have this and the next four. */
          files?: number;
          /** The files whose present state was replaced by another. */
          replaced?: number;
          /** The present files that `overwrite` has left as they are. */
          skipped?: number;
          /** The paths that could not be put in place, each with the reason. */
          failures?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The ways back to the replaced files. */
          undo?: ReadonlyArray<{
            /** The snapshot that keeps the replaced files. It expires after 14 days. */
            snapshot: string;
            /** The path in it that has them all. */
            path: string;
            /** The command that puts them back. */
            command: string;
          }>;
          /** In a dry run: the first of the files that would be replaced. */
          replacements?: ReadonlyArray<string>;
        };
        ran?: {
          snapshot: string;
          at: number;
          sent_bytes: number;
          is_full: boolean;
          /** The run has first completed an interrupted transfer. */
          resumed: boolean;
          /** In a cluster: if two partitions give the same text, no key has moved between their snapshots. */
          bucket_map?: string;
          expired_points: number;
          repaired_objects?: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** The backup's directories that the pool lacks. `incomplete` has them too. */
          absent_paths?: ReadonlyArray<string>;
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        checked?: {
          /** The number of points that were checked. */
          points: number;
          read_bytes: number;
          /** The problems that were found. Empty if all checked points restore. */
          problems: ReadonlyArray<string>;
          repaired_objects?: number;
          /** The newest few name their files. */
          damaged_points?: ReadonlyArray<{
            point: string;
            /** The files that are incomplete. Absent if no file lacks anything. */
            incomplete?: {
              count: number;
              /** A long list is cut off. */
              paths: ReadonlyArray<string>;
            };
          }>;
          notes?: ReadonlyArray<string>;
        };
        forgot?: {
          removed_points: number;
          notes: ReadonlyArray<string>;
        };
        put_back?: {
          /** The files that are whole again. */
          files: number;
          bytes: number;
          /** The files that are incomplete. Absent if no file lacks anything. */
          incomplete?: {
            count: number;
            /** A long list is cut off. */
            paths: ReadonlyArray<string>;
          };
          /** What the copy lacks, or what was left undone. */
          notes: ReadonlyArray<string>;
        };
        served?: {
          /** The snapshots that hold the new states. */
          received: ReadonlyArray<string>;
          expired_points: number;
          downloads: number;
        };
      } | null;
    };
  };
  /** Make a mirror writable. */
  'backup-promote': {
    request: {
      /** A path from the root of the pool. */
      path: string;
    };
    answer: {
      /** The buckets whose lifecycle rules now wait for `lifecycle-confirm`. */
      held?: ReadonlyArray<string>;
      /** The buckets whose grants wait for `release` of `bucket-set`. */
      held_access?: ReadonlyArray<string>;
    };
  };
  /** Discard a directory's interrupted transfer. */
  'receive-abort': {
    request: {
      /** A path from the root of the pool. */
      into: string;
    };
    answer: {
      /** False if there was none. */
      aborted: boolean;
    };
  };
  /** Return the token with which a sender resumes a directory's interrupted transfer. */
  'receive-token': {
    request: {
      /** A path from the root of the pool. */
      into: string;
    };
    answer: {
      resume: string | null;
    };
  };
  /** Create an S3 user. */
  'user-create': {
    request: {
      name: string;
      /** Attaches or detaches the policy "admin". */
      admin?: boolean;
      /** Policies to add to those that the user has. */
      policies?: ReadonlyArray<string>;
      /** Groups to add to those that the user is in. */
      groups?: ReadonlyArray<string>;
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
      /** Allows a deleted user's name, with the access that ACLs and policies give it. */
      reuseName?: boolean;
      /** A user without a policy or group does not get own-buckets. */
      noDefaultPolicy?: boolean;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      user: string;
      arn: string;
      disabled: boolean;
      uid: number;
      gid: number;
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      keys: ReadonlyArray<{
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      }>;
      /** The roles that trust the user, or one of the user's groups. */
      roles: ReadonlyArray<string>;
      /** The buckets that the user owns. */
      buckets: ReadonlyArray<string>;
    };
  };
  /** Import the users, groups, policies and service accounts of a MinIO server. */
  'user-import': {
    request: {
      /** The zip archive of "mc admin cluster iam export", in base64. */
      archive: string;
      /** The name of MinIO's root user, whose service accounts are otherwise left out. */
      rootUser?: string;
      /** Overwrites the accounts that differ from those in the archive. */
      replace?: boolean;
      /** Disables the keys of imported users that the archive lacks. */
      disableMissing?: boolean;
      dryRun?: boolean;
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
    };
    answer: {
      dry_run: boolean;
      counts: ReadonlyArray<{
        kind: "policy" | "group" | "user" | "key";
        created: number;
        replaced: number;
        unchanged: number;
        skipped: number;
      }>;
      /** The valid keys of imported users that the archive lacks. MinIO may have revoked them. */
      missing?: ReadonlyArray<string>;
      /** What was not imported, with the reason. */
      skipped: ReadonlyArray<string>;
      /** What was imported with a difference. */
      warnings: ReadonlyArray<string>;
      /** The number of further sentences, for which the lists have no room. */
      omitted: number;
    };
  };
  /** List the S3 users. */
  'user-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        missing_groups: ReadonlyArray<string>;
        missing_policies: ReadonlyArray<string>;
        user: string;
        arn: string;
        disabled: boolean;
        uid: number;
        gid: number;
        policies: ReadonlyArray<string>;
        groups: ReadonlyArray<string>;
        /** `ostraka server` sets this user up from its variables. */
        server_root?: boolean;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Show a user's policies, groups, keys, roles and buckets. */
  'user-show': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      user: string;
      arn: string;
      disabled: boolean;
      uid: number;
      gid: number;
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      keys: ReadonlyArray<{
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      }>;
      /** The roles that trust the user, or one of the user's groups. */
      roles: ReadonlyArray<string>;
      /** The buckets that the user owns. */
      buckets: ReadonlyArray<string>;
    };
  };
  /** Change a user; omitted fields keep their values. */
  'user-set': {
    request: {
      name: string;
      /** Attaches or detaches the policy "admin". */
      admin?: boolean;
      /** Policies to add to those that the user has. */
      policies?: ReadonlyArray<string>;
      /** Groups to add to those that the user is in. */
      groups?: ReadonlyArray<string>;
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
      disabled?: boolean;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      user: string;
      arn: string;
      disabled: boolean;
      uid: number;
      gid: number;
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      keys: ReadonlyArray<{
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      }>;
      /** The roles that trust the user, or one of the user's groups. */
      roles: ReadonlyArray<string>;
      /** The buckets that the user owns. */
      buckets: ReadonlyArray<string>;
    };
  };
  /** Delete a user and its keys. */
  'user-delete': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      user: string;
      arn: string;
      disabled: boolean;
      uid: number;
      gid: number;
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      keys: ReadonlyArray<{
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      }>;
      /** The roles that trust the user, or one of the user's groups. */
      roles: ReadonlyArray<string>;
      /** The buckets that the user owns. */
      buckets: ReadonlyArray<string>;
    };
  };
  /** Create a group of S3 users. */
  'group-create': {
    request: {
      name: string;
      /** The policies to attach. */
      policies?: ReadonlyArray<string>;
      /** Its first members. */
      users?: ReadonlyArray<string>;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      group: string;
      policies: ReadonlyArray<string>;
      member_count: number;
      members: ReadonlyArray<string>;
      /** The roles that trust the group. */
      roles: ReadonlyArray<string>;
    };
  };
  /** List the groups. */
  'group-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        missing_groups: ReadonlyArray<string>;
        missing_policies: ReadonlyArray<string>;
        group: string;
        policies: ReadonlyArray<string>;
        member_count: number;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Show a group's policies, members and roles. */
  'group-show': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      group: string;
      policies: ReadonlyArray<string>;
      member_count: number;
      members: ReadonlyArray<string>;
      /** The roles that trust the group. */
      roles: ReadonlyArray<string>;
    };
  };
  /** Add users to a group. */
  'group-add': {
    request: {
      name: string;
      users?: ReadonlyArray<string>;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      group: string;
      policies: ReadonlyArray<string>;
      member_count: number;
      members: ReadonlyArray<string>;
      /** The roles that trust the group. */
      roles: ReadonlyArray<string>;
    };
  };
  /** Remove users from a group. */
  'group-remove': {
    request: {
      name: string;
      users?: ReadonlyArray<string>;
    };
    answer: {
      removed: ReadonlyArray<string>;
    };
  };
  /** Delete a group that has no members, and that no role trusts. */
  'group-delete': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      group: string;
      policies: ReadonlyArray<string>;
      member_count: number;
      members: ReadonlyArray<string>;
      /** The roles that trust the group. */
      roles: ReadonlyArray<string>;
    };
  };
  /** Create a role. */
  'role-create': {
    request: {
      name: string;
      policies?: ReadonlyArray<string>;
      trustUsers?: ReadonlyArray<string>;
      trustGroups?: ReadonlyArray<string>;
      sessionSecondsMax?: number;
      /** Says who may assume the role with a provider's token. An empty text removes it. */
      trustPolicy?: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      role: string;
      arn: string;
      policies: ReadonlyArray<string>;
      trusted_users: ReadonlyArray<string>;
      trusted_groups: ReadonlyArray<string>;
      /** The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged. */
      trust_policy?: string;
      max_session_seconds: number;
      created_at: number;
    };
  };
  /** List the roles. */
  'role-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        missing_groups: ReadonlyArray<string>;
        missing_policies: ReadonlyArray<string>;
        role: string;
        arn: string;
        policies: ReadonlyArray<string>;
        trusted_users: ReadonlyArray<string>;
        trusted_groups: ReadonlyArray<string>;
        /** The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged. */
        trust_policy?: string;
        max_session_seconds: number;
        created_at: number;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Show a role's ARN, policies and trusted users. */
  'role-show': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      role: string;
      arn: string;
      policies: ReadonlyArray<string>;
      trusted_users: ReadonlyArray<string>;
      trusted_groups: ReadonlyArray<string>;
      /** The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged. */
      trust_policy?: string;
      max_session_seconds: number;
      created_at: number;
    };
  };
  /** Change a role; the lists are added to those that it has. */
  'role-set': {
    request: {
      name: string;
      policies?: ReadonlyArray<string>;
      trustUsers?: ReadonlyArray<string>;
      trustGroups?: ReadonlyArray<string>;
      sessionSecondsMax?: number;
      /** Says who may assume the role with a provider's token. An empty text removes it. */
      trustPolicy?: string;
      untrustUsers?: ReadonlyArray<string>;
      untrustGroups?: ReadonlyArray<string>;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      role: string;
      arn: string;
      policies: ReadonlyArray<string>;
      trusted_users: ReadonlyArray<string>;
      trusted_groups: ReadonlyArray<string>;
      /** The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged. */
      trust_policy?: string;
      max_session_seconds: number;
      created_at: number;
    };
  };
  /** Delete a role, and end its sessions. */
  'role-delete': {
    request: {
      name: string;
    };
    answer: {
      missing_groups: ReadonlyArray<string>;
      missing_policies: ReadonlyArray<string>;
      role: string;
      arn: string;
      policies: ReadonlyArray<string>;
      trusted_users: ReadonlyArray<string>;
      trusted_groups: ReadonlyArray<string>;
      /** The role's trust policy. Absent in a list and if the role has none, and empty if it was damaged. */
      trust_policy?: string;
      max_session_seconds: number;
      created_at: number;
    };
  };
  /** Add an OpenID Connect provider. */
  'sso-add': {
    request: {
      name: string;
      clientId?: string;
      /** The client secret. Empty for a public client. */
      clientSecret?: string;
      /** The provider's name on the sign-in button. */
      label?: string;
      /** STS accepts tokens for these besides the client id. */
      audiences?: ReadonlyArray<string>;
      scopes?: ReadonlyArray<string>;
      nameClaim?: string;
      /** An empty name means that no claim gives groups. */
      groupsClaim?: string;
      /** An empty name means that no claim gives policies. */
      policyClaim?: string;
      /** Gives a group to all whose groups claim has a value. The value * stands for everyone. */
      groupMap?: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The certificates, in PEM, that replace the system's CAs for this provider. */
      ca?: string;
      allowHttp?: boolean;
      /** Whether the console offers the provider. */
      console?: boolean;
      clientAuth?: "basic" | "post";
      uid?: number;
      gid?: number;
      issuer: string;
    };
    answer: {
      provider: string;
      issuer: string;
      /** The Federated principal of trust policies. */
      arn: string;
      client_id: string;
      has_secret: boolean;
      /** If not, the provider must be removed and added again. */
      secrets_readable: boolean;
      label: string;
      audiences: ReadonlyArray<string>;
      scopes: ReadonlyArray<string>;
      name_claim: string;
      groups_claim: string;
      policy_claim: string;
      group_map: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The values of the groups claim that make a person the console's operator. */
      admin_groups: ReadonlyArray<string>;
      has_ca: boolean;
      allow_http: boolean;
      console: boolean;
      client_auth: "basic" | "post";
      uid: number;
      gid: number;
    };
  };
  /** List the OpenID Connect providers. */
  'sso-list': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        provider: string;
        issuer: string;
        /** The Federated principal of trust policies. */
        arn: string;
        client_id: string;
        has_secret: boolean;
        /** If not, the provider must be removed and added again. */
        secrets_readable: boolean;
        label: string;
        audiences: ReadonlyArray<string>;
        scopes: ReadonlyArray<string>;
        name_claim: string;
        groups_claim: string;
        policy_claim: string;
        group_map: ReadonlyArray<{
          value: string;
          group: string;
        }>;
        /** The values of the groups claim that make a person the console's operator. */
        admin_groups: ReadonlyArray<string>;
        has_ca: boolean;
        allow_http: boolean;
        console: boolean;
        client_auth: "basic" | "post";
        uid: number;
        gid: number;
      }>;
    };
  };
  /** Change a provider that has no administrators. */
  'sso-edit': {
    request: {
      name: string;
      clientId?: string;
      /** The client secret. Empty for a public client. */
      clientSecret?: string;
      /** The provider's name on the sign-in button. */
      label?: string;
      /** STS accepts tokens for these besides the client id. */
      audiences?: ReadonlyArray<string>;
      scopes?: ReadonlyArray<string>;
      nameClaim?: string;
      /** An empty name means that no claim gives groups. */
      groupsClaim?: string;
      /** An empty name means that no claim gives policies. */
      policyClaim?: string;
      /** Gives a group to all whose groups claim has a value. The value * stands for everyone. */
      groupMap?: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The certificates, in PEM, that replace the system's CAs for this provider. */
      ca?: string;
      allowHttp?: boolean;
      /** Whether the console offers the provider. */
      console?: boolean;
      clientAuth?: "basic" | "post";
      uid?: number;
      gid?: number;
    };
    answer: {
      provider: string;
      issuer: string;
      /** The Federated principal of trust policies. */
      arn: string;
      client_id: string;
      has_secret: boolean;
      /** If not, the provider must be removed and added again. */
      secrets_readable: boolean;
      label: string;
      audiences: ReadonlyArray<string>;
      scopes: ReadonlyArray<string>;
      name_claim: string;
      groups_claim: string;
      policy_claim: string;
      group_map: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The values of the groups claim that make a person the console's operator. */
      admin_groups: ReadonlyArray<string>;
      has_ca: boolean;
      allow_http: boolean;
      console: boolean;
      client_auth: "basic" | "post";
      uid: number;
      gid: number;
    };
  };
  /** Change any provider, and choose its administrators. */
  'sso-set': {
    request: {
      name: string;
      clientId?: string;
      /** The client secret. Empty for a public client. */
      clientSecret?: string;
      /** The provider's name on the sign-in button. */
      label?: string;
      /** STS accepts tokens for these besides the client id. */
      audiences?: ReadonlyArray<string>;
      scopes?: ReadonlyArray<string>;
      nameClaim?: string;
      /** An empty name means that no claim gives groups. */
      groupsClaim?: string;
      /** An empty name means that no claim gives policies. */
      policyClaim?: string;
      /** Gives a group to all whose groups claim has a value. The value * stands for everyone. */
      groupMap?: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The certificates, in PEM, that replace the system's CAs for this provider. */
      ca?: string;
      allowHttp?: boolean;
      /** Whether the console offers the provider. */
      console?: boolean;
      clientAuth?: "basic" | "post";
      uid?: number;
      gid?: number;
      /** Values of the groups claim that make a person the console's operator. */
      adminGroups?: ReadonlyArray<string>;
    };
    answer: {
      provider: string;
      issuer: string;
      /** The Federated principal of trust policies. */
      arn: string;
      client_id: string;
      has_secret: boolean;
      /** If not, the provider must be removed and added again. */
      secrets_readable: boolean;
      label: string;
      audiences: ReadonlyArray<string>;
      scopes: ReadonlyArray<string>;
      name_claim: string;
      groups_claim: string;
      policy_claim: string;
      group_map: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The values of the groups claim that make a person the console's operator. */
      admin_groups: ReadonlyArray<string>;
      has_ca: boolean;
      allow_http: boolean;
      console: boolean;
      client_auth: "basic" | "post";
      uid: number;
      gid: number;
    };
  };
  /** Fetch a provider's configuration and keys, and say what a token would get. */
  'sso-test': {
    request: {
      name: string;
      token?: string;
    };
    answer: {
      provider: string;
      issuer: string;
      key_count: number;
      warnings: ReadonlyArray<string>;
      person: {
        name: string;
        user: string;
        groups: ReadonlyArray<string>;
        policies: ReadonlyArray<string>;
        administrator: boolean;
        claims: ReadonlyArray<string>;
      } | null;
    };
  };
  /** Remove a provider, and end its sessions and credentials. */
  'sso-remove': {
    request: {
      name: string;
    };
    answer: {
      provider: string;
      issuer: string;
      /** The Federated principal of trust policies. */
      arn: string;
      client_id: string;
      has_secret: boolean;
      /** If not, the provider must be removed and added again. */
      secrets_readable: boolean;
      label: string;
      audiences: ReadonlyArray<string>;
      scopes: ReadonlyArray<string>;
      name_claim: string;
      groups_claim: string;
      policy_claim: string;
      group_map: ReadonlyArray<{
        value: string;
        group: string;
      }>;
      /** The values of the groups claim that make a person the console's operator. */
      admin_groups: ReadonlyArray<string>;
      has_ca: boolean;
      allow_http: boolean;
      console: boolean;
      client_auth: "basic" | "post";
      uid: number;
      gid: number;
    };
  };
  /** Store an identity policy. */
  'policy-create': {
    request: {
      name: string;
      /** The JSON text, in the language of AWS IAM. */
      document: string;
      replace?: boolean;
      /** The document has the meaning that MinIO gives it. */
      minio?: boolean;
    };
    answer: {
      policy: string;
      built_in: boolean;
      /** The number of users, groups and roles that it is attached to. */
      attachment_count: number;
      users: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      roles: ReadonlyArray<string>;
      /** The JSON text. */
      document: string;
      /** When a policy is stored, these name its parts that have no effect. */
      warnings?: ReadonlyArray<string>;
    };
  };
  /** List the built-in and the stored policies. */
  'policy-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        policy: string;
        built_in: boolean;
        /** The number of users, groups and roles that it is attached to. */
        attachment_count: number;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Show a policy's document, and what it is attached to. */
  'policy-show': {
    request: {
      name: string;
    };
    answer: {
      policy: string;
      built_in: boolean;
      /** The number of users, groups and roles that it is attached to. */
      attachment_count: number;
      users: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      roles: ReadonlyArray<string>;
      /** The JSON text. */
      document: string;
      /** When a policy is stored, these name its parts that have no effect. */
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Attach policies to users, groups or roles. */
  'policy-attach': {
    request: {
      policies: ReadonlyArray<string>;
      users?: ReadonlyArray<string>;
      groups?: ReadonlyArray<string>;
      roles?: ReadonlyArray<string>;
    };
    answer: {
      users: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      roles: ReadonlyArray<string>;
      policies: ReadonlyArray<string>;
    };
  };
  /** Detach policies from users, groups or roles. */
  'policy-detach': {
    request: {
      policies: ReadonlyArray<string>;
      users?: ReadonlyArray<string>;
      groups?: ReadonlyArray<string>;
      roles?: ReadonlyArray<string>;
    };
    answer: {
      users: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      roles: ReadonlyArray<string>;
      policies: ReadonlyArray<string>;
    };
  };
  /** Delete a stored policy that is not attached. */
  'policy-delete': {
    request: {
      name: string;
    };
    answer: {
      policy: string;
      built_in: boolean;
      /** The number of users, groups and roles that it is attached to. */
      attachment_count: number;
      users: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      roles: ReadonlyArray<string>;
      /** The JSON text. */
      document: string;
      /** When a policy is stored, these name its parts that have no effect. */
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Create an access key, and its user if that is new. */
  'key-create': {
    request: {
      user: string;
      /** Attaches or detaches the policy "admin". */
      admin?: boolean;
      /** Policies to add to those that the user has. */
      policies?: ReadonlyArray<string>;
      /** Groups to add to those that the user is in. */
      groups?: ReadonlyArray<string>;
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
      /** Allows a deleted user's name, with the access that ACLs and policies give it. */
      reuseName?: boolean;
      /** When the new key expires, in seconds since 1970. */
      expires?: number;
      /** The id of the key. The default is a random one. */
      accessKey?: string;
      /** The secret of the key. The default is a random one. */
      secretKey?: string;
    };
    answer: {
      access_key: string;
      user: string;
      /** The policy "admin" is attached to the user, or to one of the user's groups. */
      admin: boolean;
      uid: number;
      gid: number;
      created_at: number;
      expires_at: number | null;
      /** Only an active key is accepted. */
      state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
      /** The key has a policy of its own, which narrows its user's access. */
      restricted?: boolean;
      secret_key: string;
      /** The policies of the key's user. */
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
    };
  };
  /** List the access keys, without their secrets. */
  'key-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Disable or enable an access key, or give it to another user. */
  'key-set': {
    request: {
      id: string;
      disabled?: boolean;
      /** The key keeps its secret, its expiry and its policy. */
      user?: string;
    };
    answer: {
      access_key: string;
      user: string;
      /** The policy "admin" is attached to the user, or to one of the user's groups. */
      admin: boolean;
      uid: number;
      gid: number;
      created_at: number;
      expires_at: number | null;
      /** Only an active key is accepted. */
      state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
      /** The key has a policy of its own, which narrows its user's access. */
      restricted?: boolean;
    };
  };
  /** Replace the secret of an access key, and keep its state, its expiry and its policy. */
  'key-secret': {
    request: {
      id: string;
      secretKey: string;
      dryRun?: boolean;
    };
    answer: {
      access_key: string;
      /** The key had another secret. */
      differs: boolean;
      disabled: boolean;
    };
  };
  /** Create a new key for the same user, and let the old one expire. */
  'key-rotate': {
    request: {
      id: string;
      /** How long the old key still works. */
      graceSeconds: number;
      /** When the new key expires, in seconds since 1970. */
      expires?: number;
    };
    answer: {
      access_key: string;
      user: string;
      /** The policy "admin" is attached to the user, or to one of the user's groups. */
      admin: boolean;
      uid: number;
      gid: number;
      created_at: number;
      expires_at: number | null;
      /** Only an active key is accepted. */
      state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
      /** The key has a policy of its own, which narrows its user's access. */
      restricted?: boolean;
      secret_key: string;
      /** The policies of the key's user. */
      policies: ReadonlyArray<string>;
      groups: ReadonlyArray<string>;
      old_key: {
        access_key: string;
        user: string;
        /** The policy "admin" is attached to the user, or to one of the user's groups. */
        admin: boolean;
        uid: number;
        gid: number;
        created_at: number;
        expires_at: number | null;
        /** Only an active key is accepted. */
        state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
        /** The key has a policy of its own, which narrows its user's access. */
        restricted?: boolean;
      };
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Revoke an access key. */
  'key-delete': {
    request: {
      id: string;
    };
    answer: {
      access_key: string;
      user: string;
      /** The policy "admin" is attached to the user, or to one of the user's groups. */
      admin: boolean;
      uid: number;
      gid: number;
      created_at: number;
      expires_at: number | null;
      /** Only an active key is accepted. */
      state: "active" | "disabled" | "expired" | "user-disabled" | "secret-lost";
      /** The key has a policy of its own, which narrows its user's access. */
      restricted?: boolean;
    };
  };
  /** Compare the entries of a file with the pool and its record, and apply them. */
  'apply-config': {
    request: {
      /** The entries that "ostraka apply" reads from a file: JSON, with gzip, in base64. */
      contents: string;
      /** Removes the entries that the file no longer has. The default is false. */
      prune?: boolean;
      /** The default is false. */
      dryRun?: boolean;
      /** A server is starting, so no restriction that a command has made is undone. The default is false. */
      atStart?: boolean;
      /** In a cluster: the partition whose settings and schedule are meant, or `all`. The default is 0. */
      partition?: "all" | number;
    };
    answer: {
      items: ReadonlyArray<{
        /** `changed`: the action was done, or would be. `skipped`: it was left out on purpose. `failed`: the pool has refused it. `left-over`: pruning would do it. `kept`: pruning does not, and the file no longer manages the entry. `warning`: only `reason` matters. */
        outcome: "changed" | "skipped" | "failed" | "left-over" | "kept" | "warning";
        state?: "created" | "changed" | "drifted" | "left-over";
        /** The line of the file. A left-over has none. */
        line?: number;
        subject: string;
        action: string;
        /** Whole sentences. For a left-over, they say what it still does. */
        reason?: string;
        /** The error code of a failure. */
        code?: string;
      }>;
      state: {
        /** The entries of the file, and the left-overs. */
        total: number;
        examined: number;
        unchanged: number;
        /** The subjects of which the file asks something that the pool has not got. */
        unapplied: number;
        /** A server must not serve the pool with this result. */
        stops_server: boolean;
      };
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Fetch the next page of apply-config. */
  'apply-more': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<unknown>;
      state: unknown;
      /** True for the last page. */
      done: boolean;
    };
  };
  /** Presign a URL from which an object can be downloaded. */
  'share': {
    request: {
      bucket: string;
      key: string;
      /** How long the URL works. */
      seconds: number;
      /** The user whose key signs. The default is the bucket's owner. */
      user?: string;
      accessKey?: string;
      /** The token of `accessKey`, if that is a person's temporary key. */
      sessionToken?: string;
      /** The address at which others reach the S3 server. */
      endpoint?: string;
    };
    answer: {
      url: string;
      bucket: string;
      key: string;
      /** The signer. */
      user: string;
      access_key: string;
      /** When the URL stops working, in seconds since 1970. It is earlier than was asked for if the key expires first. */
      expires_at: number;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Find the bucket and key of a path, or of the inode `file`, which is called `name` in the directory `ino`. */
  'share-locate': {
    request: {
      /** A path from the root of the pool. Symbolic links are not followed. */
      path?: string;
      /** An inode number, in place of `path`. */
      ino?: number;
      name?: string;
      file?: number;
    };
    answer: {
      bucket: string;
      /** The object's key. Empty for the bucket's own directory. */
      key: string;
    };
  };
  /** Say whether an S3 request would be allowed, and by which statement. */
  'policy-test': {
    request: {
      /** Without `user` and `role`, the caller is anonymous. */
      user?: string;
      role?: string;
      sessionName?: string;
      sessionPolicy?: string;
      resource?: string;
      versionId?: string;
      sourceIp?: string;
      action: string;
      /** The default is false. */
      tls?: boolean;
      /** Pairs of a condition key and a value. The default is []. */
      context?: ReadonlyArray<ReadonlyArray<string>>;
    };
    answer: {
      allowed: boolean;
      action: string;
      /** An ARN. */
      resource: string;
      reason: string;
      /** What decided the request, such as "identity policy", "bucket policy", "object ACL" or "default". */
      decided_by: string;
      /** The name of the identity policy that decided. */
      policy: string | null;
      statement: {
        number: number;
        sid: string | null;
        text: string;
      } | null;
      notes: ReadonlyArray<string>;
    };
  };
  /** Create a bucket, or publish an existing directory as one. */
  'bucket-create': {
    request: {
      name: string;
      /** An existing directory to publish: its path from the root, or its inode. */
      directory?: string | number;
      owner?: string;
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
      /** The gid of the local users who may use a new directory through the mount. */
      group?: number;
      versioning?: {
        state?: "enabled" | "suspended";
        /** Enables Object Lock, which cannot be undone. It must be true or absent. */
        objectLock?: boolean;
        defaultRetention?: {
          mode: "governance" | "compliance";
          count: number;
          unit: "days" | "years";
        } | null;
        /** The users who may weaken locks. */
        bypass?: "admins" | "owner";
      };
    };
    answer: {
      bucket: string;
      /** The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition. */
      partition?: number;
      /** The directory's path from the root of the pool, or null if the index is damaged. */
      path: string | null;
      /** Null if the bucket belongs to no user. */
      owner: string | null;
      /** The bucket was created for an existing directory. */
      published: boolean;
      /** The owner of new files. Null if they belong to the user who stores them. */
      uid: number | null;
      gid: number | null;
      created_at: number;
      /** Null if versioning was never enabled. */
      versioning: "enabled" | "suspended" | null;
      object_lock: {
        default_retention: {
          mode: "governance" | "compliance";
          days: number | null;
          years: number | null;
        } | null;
        bypass: "admins" | "owner";
      } | null;
      public: "yes" | "objects" | "no";
      /** Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release. */
      held?: boolean;
      /** Present if `secure` of `bucket-set` would add any. */
      missing_protections?: ReadonlyArray<"closed-directory" | "file-permissions" | "no-public-acls" | "hold">;
    };
  };
  /** List the buckets. */
  'bucket-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        bucket: string;
        /** The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition. */
        partition?: number;
        /** The directory's path from the root of the pool, or null if the index is damaged. */
        path: string | null;
        /** Null if the bucket belongs to no user. */
        owner: string | null;
        /** The bucket was created for an existing directory. */
        published: boolean;
        /** The owner of new files. Null if they belong to the user who stores them. */
        uid: number | null;
        gid: number | null;
        created_at: number;
        /** Null if versioning was never enabled. */
        versioning: "enabled" | "suspended" | null;
        object_lock: {
          default_retention: {
            mode: "governance" | "compliance";
            days: number | null;
            years: number | null;
          } | null;
          bypass: "admins" | "owner";
        } | null;
        public: "yes" | "objects" | "no";
        /** Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release. */
        held?: boolean;
        /** Present if `secure` of `bucket-set` would add any. */
        missing_protections?: ReadonlyArray<"closed-directory" | "file-permissions" | "no-public-acls" | "hold">;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** Show a bucket's policy, ACL, ownership, Block Public Access and uploads. */
  'bucket-show': {
    request: {
      name: string;
      /** Adds `empty` to the answer. */
      checkEmpty?: boolean;
      /** Adds `hidden_files`. */
      countHidden?: boolean;
    };
    answer: {
      bucket: string;
      ranges?: ReadonlyArray<{
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        partition: number;
      }>;
      /** Null unless a move is unfinished. */
      move?: {
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        to: number;
        /** The objects, older versions and parts that have moved. */
        files: number;
        /** Why the last step has failed. It is tried again. */
        error: {
          code: string;
          message: string;
        } | null;
      } | null;
      /** The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition. */
      partition?: number;
      /** The directory's path from the root of the pool, or null if the index is damaged. */
      path: string | null;
      /** Null if the bucket belongs to no user. */
      owner: string | null;
      /** The bucket was created for an existing directory. */
      published: boolean;
      /** The owner of new files. Null if they belong to the user who stores them. */
      uid: number | null;
      gid: number | null;
      created_at: number;
      /** Null if versioning was never enabled. */
      versioning: "enabled" | "suspended" | null;
      object_lock: {
        default_retention: {
          mode: "governance" | "compliance";
          days: number | null;
          years: number | null;
        } | null;
        bypass: "admins" | "owner";
      } | null;
      public: "yes" | "objects" | "no";
      /** Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release. */
      held?: boolean;
      /** Present if `secure` of `bucket-set` would add any. */
      missing_protections?: ReadonlyArray<"closed-directory" | "file-permissions" | "no-public-acls" | "hold">;
      /** The document. */
      policy: string | null;
      /** If the policy cannot be parsed, every request to the bucket is refused. */
      policy_unreadable: boolean;
      acl: ReadonlyArray<{
        grantee: string;
        permission: string;
      }>;
      /** Requests cannot set an ACL, and an upload that names one stays private. */
      acls_ignored?: boolean;
      /** A grant to the public has no effect. */
      public_acls_ignored?: boolean;
      /** Whether the permissions of the files bind the users, and the public. */
      file_permissions?: {
        users: boolean;
        public: boolean;
      };
      ownership: string | null;
      /** The Block Public Access settings that are on, for the bucket or for the server. */
      public_access_blocks: ReadonlyArray<string>;
      /** The Block Public Access settings that are on for the bucket itself. */
      own_public_access_blocks?: ReadonlyArray<string>;
      uploads?: {
        count: number;
        bytes: number;
        /** When the oldest was started, or null if there is none. */
        oldest_at: number | null;
      };
      /** The bucket lies in one partition, and has no object, version or upload. */
      empty?: boolean;
      /** The files that can be no objects: links, special files, and paths that are too long or not UTF-8. */
      hidden_files?: {
        count: number;
        is_complete: boolean;
      };
    };
  };
  /** Change a bucket; omitted fields keep their values. */
  'bucket-set': {
    request: {
      name: string;
      /** Null leaves the bucket without an owner. */
      owner?: string | null;
      /** The JSON text. Null removes the policy. */
      policy?: string | null;
      /** Switches all of Block Public Access on or off. True also removes the ACL. */
      private?: boolean;
      /** False ignores all ACLs, as MinIO does. True applies them, also those that are stored or public. */
      acls?: boolean;
      versioning?: {
        state?: "enabled" | "suspended";
        /** Enables Object Lock, which cannot be undone. It must be true or absent. */
        objectLock?: boolean;
        defaultRetention?: {
          mode: "governance" | "compliance";
          count: number;
          unit: "days" | "years";
        } | null;
        /** The users who may weaken locks. */
        bypass?: "admins" | "owner";
      };
      /** The owner of the files that are stored through S3. */
      uid?: number;
      gid?: number;
      /** Shares the directory with the local users of this gid. Null closes it. */
      group?: number | null;
      /** Whether the permissions of the files bind the bucket's users. */
      filePermissions?: boolean;
      /** True ends the hold on a bucket that has arrived in a mirror or a restore. */
      release?: boolean;
      /** True adds the `missing_protections`, before the other changes. */
      secure?: boolean;
    };
    answer: {
      bucket: string;
      /** The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition. */
      partition?: number;
      /** The directory's path from the root of the pool, or null if the index is damaged. */
      path: string | null;
      /** Null if the bucket belongs to no user. */
      owner: string | null;
      /** The bucket was created for an existing directory. */
      published: boolean;
      /** The owner of new files. Null if they belong to the user who stores them. */
      uid: number | null;
      gid: number | null;
      created_at: number;
      /** Null if versioning was never enabled. */
      versioning: "enabled" | "suspended" | null;
      object_lock: {
        default_retention: {
          mode: "governance" | "compliance";
          days: number | null;
          years: number | null;
        } | null;
        bypass: "admins" | "owner";
      } | null;
      public: "yes" | "objects" | "no";
      /** Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release. */
      held?: boolean;
      /** Present if `secure` of `bucket-set` would add any. */
      missing_protections?: ReadonlyArray<"closed-directory" | "file-permissions" | "no-public-acls" | "hold">;
    };
  };
  /** Remove a bucket; no file is deleted. */
  'bucket-delete': {
    request: {
      name: string;
      /** Keeps the directory, which then need not be empty. The default is false. */
      keepFiles?: boolean;
    };
    answer: {
      bucket: string;
      /** The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition. */
      partition?: number;
      /** The directory's path from the root of the pool, or null if the index is damaged. */
      path: string | null;
      /** Null if the bucket belongs to no user. */
      owner: string | null;
      /** The bucket was created for an existing directory. */
      published: boolean;
      /** The owner of new files. Null if they belong to the user who stores them. */
      uid: number | null;
      gid: number | null;
      created_at: number;
      /** Null if versioning was never enabled. */
      versioning: "enabled" | "suspended" | null;
      object_lock: {
        default_retention: {
          mode: "governance" | "compliance";
          days: number | null;
          years: number | null;
        } | null;
        bypass: "admins" | "owner";
      } | null;
      public: "yes" | "objects" | "no";
      /** Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release. */
      held?: boolean;
      /** Present if `secure` of `bucket-set` would add any. */
      missing_protections?: ReadonlyArray<"closed-directory" | "file-permissions" | "no-public-acls" | "hold">;
    };
  };
  /** Show the partitions of a bucket's keys, and the progress of its move. */
  'bucket-ranges': {
    request: {
      name: string;
    };
    answer: {
      bucket: string;
      ranges: ReadonlyArray<{
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        partition: number;
      }>;
      /** Null unless a move is unfinished. */
      move: {
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        to: number;
        /** The objects, older versions and parts that have moved. */
        files: number;
        /** Why the last step has failed. It is tried again. */
        error: {
          code: string;
          message: string;
        } | null;
      } | null;
    };
  };
  /** Start to move a bucket to another partition. */
  'bucket-move': {
    request: {
      name: string;
      to: number;
      /** Moves only the range that holds this key. */
      at?: string;
      /** Moves the keys even if that leaves them without a backup, or stops one. The default is false. */
      force?: boolean;
    };
    answer: {
      bucket: string;
      ranges: ReadonlyArray<{
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        partition: number;
      }>;
      /** Null unless a move is unfinished. */
      move: {
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        to: number;
        /** The objects, older versions and parts that have moved. */
        files: number;
        /** Why the last step has failed. It is tried again. */
        error: {
          code: string;
          message: string;
        } | null;
      } | null;
    };
  };
  /** Start to move the later keys of a bucket's range to another partition. */
  'bucket-split': {
    request: {
      name: string;
      to?: number;
      /** The first key to move. The default halves the largest range. */
      at?: string;
      /** Moves the keys even if that leaves them without a backup, or stops one. The default is false. */
      force?: boolean;
    };
    answer: {
      bucket: string;
      ranges: ReadonlyArray<{
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        partition: number;
      }>;
      /** Null unless a move is unfinished. */
      move: {
        /** The first key. */
        start: string;
        /** The first key after the range, or null for none. */
        end: string | null;
        to: number;
        /** The objects, older versions and parts that have moved. */
        files: number;
        /** Why the last step has failed. It is tried again. */
        error: {
          code: string;
          message: string;
        } | null;
      } | null;
    };
  };
  /** Find the bucket and key of the path `rest` below the directory `ino`; the path need not exist. */
  'version-locate': {
    request: {
      /** The default is 1. */
      ino?: number;
      rest: string;
    };
    answer: {
      bucket: string;
      /** The object's key. Empty for the bucket's own directory. */
      key: string;
    };
  };
  /** List the versions of a key. */
  'version-list': {
    request: {
      bucket: string;
      key: string;
      /** Lists the versions of all keys that begin with `key`. The default is false. */
      below?: boolean;
      /** The last item so far. Its key is in base64, because it may contain a NUL. */
      after?: {
        key: string;
        id: string;
      };
    };
    answer: {
      items: ReadonlyArray<{
        key: string;
        id: string;
        latest: boolean;
        delete_marker: boolean;
        modified_at: number;
        /** Both are null for a delete marker. */
        size: number | null;
        etag: string | null;
        retention: {
          mode: "governance" | "compliance";
          until: number;
        } | null;
        legal_hold: boolean;
      }>;
    };
  };
  /** Read a piece of a version, from the offset `from`. */
  'version-read': {
    request: {
      bucket: string;
      key: string;
      id: string;
      /** The default is 0. */
      from?: number;
    };
    answer: {
      size: number;
      etag: string;
      modified: {
        seconds: number;
        nanoseconds: number;
      };
      /** In base64. */
      data: string;
    };
  };
  /** Make a copy of a version the current one. */
  'version-restore': {
    request: {
      bucket: string;
      key: string;
      id: string;
      /** Whether a present file is replaced. The default is `always`. */
      overwrite?: "always" | "if-newer" | "never";
      /** Changes nothing, and tells what would happen. */
      dryRun?: boolean;
    };
    answer: {
      key: string;
      id: string;
      latest: boolean;
      delete_marker: boolean;
      modified_at: number;
      /** Both are null for a delete marker. */
      size: number | null;
      etag: string | null;
      retention: {
        mode: "governance" | "compliance";
        until: number;
      } | null;
      legal_hold: boolean;
      /** `overwrite` has left the present file as it is. */
      skipped?: boolean;
      /** The id of the version that was current, if it stays as an older one. */
      previous?: string;
      /** Versioning is suspended, so the copy takes the place of the null version. */
      replaces_null?: boolean;
      /** The way back to that null version. */
      undo?: ReadonlyArray<{
        /** The snapshot that keeps the replaced files. It expires after 14 days. */
        snapshot: string;
        /** The path in it that has them all. */
        path: string;
        /** The command that puts them back. */
        command: string;
      }>;
    };
  };
  /** Delete a version or a delete marker permanently. */
  'version-delete': {
    request: {
      bucket: string;
      key: string;
      id: string;
      /** The default is false. */
      bypassGovernance?: boolean;
    };
    answer: Record<string, never>;
  };
  /** List the buckets that have lifecycle rules. */
  'lifecycle-list': {
    request: {
      /** Also lists those whose uploads can expire. */
      withUploads?: boolean;
    };
    answer: ReadonlyArray<string>;
  };
  /** Show the lifecycle rules of a bucket. */
  'lifecycle-show': {
    request: {
      bucket: string;
    };
    answer: {
      bucket: string;
      rules: ReadonlyArray<{
        /** The default is "". */
        ID?: string;
        Status: "Enabled" | "Disabled";
        Prefix?: string;
        Filter?: {
          Prefix?: string;
          ObjectSizeGreaterThan?: number;
          ObjectSizeLessThan?: number;
          Tag?: {
            Key: string;
            Value: string;
          };
          And?: {
            Prefix?: string;
            ObjectSizeGreaterThan?: number;
            ObjectSizeLessThan?: number;
            Tags?: ReadonlyArray<{
              Key: string;
              Value: string;
            }>;
          };
        };
        Expiration?: {
          Days?: number;
          Date?: string;
          ExpiredObjectDeleteMarker?: boolean;
        };
        Transitions?: ReadonlyArray<{
          Days?: number;
          Date?: string;
          StorageClass: string;
        }>;
        NoncurrentVersionExpiration?: {
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
        };
        NoncurrentVersionTransitions?: ReadonlyArray<{
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
          StorageClass: string;
        }>;
        AbortIncompleteMultipartUpload?: {
          DaysAfterInitiation?: number;
        };
      }>;
      /** True while restored rules wait for `lifecycle-confirm`. */
      held?: boolean;
      last_pass: {
        examined: number;
        /** Current versions that were deleted, noncurrent ones and delete markers that were removed. */
        expired: number;
        removed: number;
        removed_markers: number;
        transitioned: number;
        aborted: number;
        failed: number;
        ended_at: number;
      } | null;
    };
  };
  /** Store `document`, or remove the rule `remove`; with neither, remove all rules. */
  'lifecycle-set': {
    request: {
      bucket: string;
      /** The rules, as the JSON text that the AWS CLI takes. */
      document?: string;
      /** The rules replace those with their IDs, and the others stay. */
      merge?: boolean;
      remove?: string;
    };
    answer: {
      bucket: string;
      rules: ReadonlyArray<{
        /** The default is "". */
        ID?: string;
        Status: "Enabled" | "Disabled";
        Prefix?: string;
        Filter?: {
          Prefix?: string;
          ObjectSizeGreaterThan?: number;
          ObjectSizeLessThan?: number;
          Tag?: {
            Key: string;
            Value: string;
          };
          And?: {
            Prefix?: string;
            ObjectSizeGreaterThan?: number;
            ObjectSizeLessThan?: number;
            Tags?: ReadonlyArray<{
              Key: string;
              Value: string;
            }>;
          };
        };
        Expiration?: {
          Days?: number;
          Date?: string;
          ExpiredObjectDeleteMarker?: boolean;
        };
        Transitions?: ReadonlyArray<{
          Days?: number;
          Date?: string;
          StorageClass: string;
        }>;
        NoncurrentVersionExpiration?: {
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
        };
        NoncurrentVersionTransitions?: ReadonlyArray<{
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
          StorageClass: string;
        }>;
        AbortIncompleteMultipartUpload?: {
          DaysAfterInitiation?: number;
        };
      }>;
      /** True while restored rules wait for `lifecycle-confirm`. */
      held?: boolean;
      last_pass: {
        examined: number;
        /** Current versions that were deleted, noncurrent ones and delete markers that were removed. */
        expired: number;
        removed: number;
        removed_markers: number;
        transitioned: number;
        aborted: number;
        failed: number;
        ended_at: number;
      } | null;
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Let the held lifecycle rules of a bucket take effect. */
  'lifecycle-confirm': {
    request: {
      bucket: string;
    };
    answer: {
      bucket: string;
      rules: ReadonlyArray<{
        /** The default is "". */
        ID?: string;
        Status: "Enabled" | "Disabled";
        Prefix?: string;
        Filter?: {
          Prefix?: string;
          ObjectSizeGreaterThan?: number;
          ObjectSizeLessThan?: number;
          Tag?: {
            Key: string;
            Value: string;
          };
          And?: {
            Prefix?: string;
            ObjectSizeGreaterThan?: number;
            ObjectSizeLessThan?: number;
            Tags?: ReadonlyArray<{
              Key: string;
              Value: string;
            }>;
          };
        };
        Expiration?: {
          Days?: number;
          Date?: string;
          ExpiredObjectDeleteMarker?: boolean;
        };
        Transitions?: ReadonlyArray<{
          Days?: number;
          Date?: string;
          StorageClass: string;
        }>;
        NoncurrentVersionExpiration?: {
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
        };
        NoncurrentVersionTransitions?: ReadonlyArray<{
          NoncurrentDays?: number;
          NewerNoncurrentVersions?: number;
          StorageClass: string;
        }>;
        AbortIncompleteMultipartUpload?: {
          DaysAfterInitiation?: number;
        };
      }>;
      /** True while restored rules wait for `lifecycle-confirm`. */
      held?: boolean;
      last_pass: {
        examined: number;
        /** Current versions that were deleted, noncurrent ones and delete markers that were removed. */
        expired: number;
        removed: number;
        removed_markers: number;
        transitioned: number;
        aborted: number;
        failed: number;
        ended_at: number;
      } | null;
    };
  };
  /** Apply the lifecycle rules of a bucket now. */
  'lifecycle-run': {
    request: {
      bucket: string;
      /** Changes nothing, and may try other rules or another time. */
      dryRun?: {
        /** The rules, as the JSON text that the AWS CLI takes. */
        document?: string;
        /** The rules replace those with their IDs, and the others stay. */
        merge?: boolean;
        atMs?: number;
      };
    };
    answer: {
      actions: ReadonlyArray<{
        bucket: string;
        action: "expire" | "remove" | "remove-marker" | "transition" | "abort";
        key: string;
        /** The id of the version or upload. */
        id: string | null;
        size: number;
        rule: string;
        storage_class: string | null;
        error: string | null;
      }>;
      examined: number;
      next?: {
        prefix: number;
        key: string;
        id?: number;
        noncurrent: number;
        partition?: number;
      };
      done: boolean;
    };
  };
  /** Take the next step of lifecycle-run. */
  'lifecycle-step': {
    request: {
      bucket: string;
      /** Changes nothing, and may try other rules or another time. */
      dryRun?: {
        /** The rules, as the JSON text that the AWS CLI takes. */
        document?: string;
        /** The rules replace those with their IDs, and the others stay. */
        merge?: boolean;
        atMs?: number;
      };
      next: {
        prefix: number;
        key: string;
        id?: number;
        noncurrent: number;
        partition?: number;
      };
    };
    answer: {
      actions: ReadonlyArray<{
        bucket: string;
        action: "expire" | "remove" | "remove-marker" | "transition" | "abort";
        key: string;
        /** The id of the version or upload. */
        id: string | null;
        size: number;
        rule: string;
        storage_class: string | null;
        error: string | null;
      }>;
      examined: number;
      next?: {
        prefix: number;
        key: string;
        id?: number;
        noncurrent: number;
        partition?: number;
      };
      done: boolean;
    };
  };
  /** List the buckets that are websites. */
  'website-list': {
    request: Record<string, never>;
    answer: ReadonlyArray<string>;
  };
  /** Show the website configuration of a bucket. */
  'website-show': {
    request: {
      bucket: string;
    };
    answer: {
      bucket: string;
      /** The configuration in the JSON of the AWS CLI, or null if the bucket has none. */
      website: {
        RedirectAllRequestsTo?: {
          HostName: string;
          Protocol?: "http" | "https";
        };
        IndexDocument?: {
          Suffix: string;
        };
        ErrorDocument?: {
          Key: string;
        };
        RoutingRules?: ReadonlyArray<{
          Condition?: {
            KeyPrefixEquals?: string;
            HttpErrorCodeReturnedEquals?: string;
          };
          Redirect: {
            Protocol?: "http" | "https";
            HostName?: string;
            ReplaceKeyPrefixWith?: string;
            ReplaceKeyWith?: string;
            HttpRedirectCode?: string;
          };
        }>;
      } | null;
      /** Neither a policy nor an ACL lets a visitor read objects. */
      private: boolean;
      /** The files that other users may not read in the mount. */
      private_files?: {
        served: boolean;
        /** The first few. */
        keys: ReadonlyArray<string>;
        /** There are no others. */
        complete: boolean;
      };
    };
  };
  /** Store the website configuration of a bucket; without `document`, remove it. */
  'website-set': {
    request: {
      bucket: string;
      /** The configuration, as the JSON text that the AWS CLI takes. */
      document?: string;
      /** Whether visitors get the files that other users may not read in the mount. Without `document`, only this changes. */
      servePrivateFiles?: boolean;
    };
    answer: {
      bucket: string;
      /** The configuration in the JSON of the AWS CLI, or null if the bucket has none. */
      website: {
        RedirectAllRequestsTo?: {
          HostName: string;
          Protocol?: "http" | "https";
        };
        IndexDocument?: {
          Suffix: string;
        };
        ErrorDocument?: {
          Key: string;
        };
        RoutingRules?: ReadonlyArray<{
          Condition?: {
            KeyPrefixEquals?: string;
            HttpErrorCodeReturnedEquals?: string;
          };
          Redirect: {
            Protocol?: "http" | "https";
            HostName?: string;
            ReplaceKeyPrefixWith?: string;
            ReplaceKeyWith?: string;
            HttpRedirectCode?: string;
          };
        }>;
      } | null;
      /** Neither a policy nor an ACL lets a visitor read objects. */
      private: boolean;
      /** The files that other users may not read in the mount. */
      private_files?: {
        served: boolean;
        /** The first few. */
        keys: ReadonlyArray<string>;
        /** There are no others. */
        complete: boolean;
      };
    };
  };
  /** List the targets of notifications and replication, with their backlogs. */
  'target-list': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        name: string;
        arn: string;
        kind: "webhook" | "nats" | "s3";
        /** The target's address. It holds no secret, so it leaves out the path of a webhook. */
        address: string;
        /** The buckets that may use the target. An empty list allows all. */
        buckets: ReadonlyArray<string>;
        /** The buckets whose rules name the target. */
        used_by: ReadonlyArray<string>;
        /** The changes that wait for their delivery. */
        backlog: number;
        backlog_max: number;
        /** The age of the oldest of those, or 0. */
        lag_seconds: number;
        /** The count begins when the daemon starts. */
        delivered: number;
        /** The changes that have found the backlog full. */
        dropped: number;
        /** The versions that could not be replicated. */
        failed: number;
        /** The reason for the latest of those. */
        last_refusal: string | null;
        /** What the target has not taken: `locks`, `tags` or `deletions`. */
        lacks?: ReadonlyArray<string>;
        /** The bucket is being searched for versions that lack a copy. */
        scanning: boolean;
        /** The target has taken a change or a test since it was defined, or the daemon started. */
        is_reached?: boolean;
        /** Why the last test failed, unless a change was delivered since. */
        test_failure?: string;
        /** Since when and why deliveries fail. Null unless the last delivery failed. */
        failure: {
          since: number;
          message: string;
        } | null;
      }>;
    };
  };
  /** Define a webhook, a NATS server or an S3 server as a target. */
  'target-add': {
    request: {
      name: string;
      kind: "webhook" | "nats" | "s3";
      /** http(s)://HOST/PATH, nats://HOST:PORT, tls://HOST:PORT, or s3://BUCKET/PREFIX?endpoint=URL */
      url: string;
      /** A webhook's Authorization header or bearer token. For NATS: a token, USER:PASSWORD or credentials. */
      token?: string;
      /** The path of the certificate authority of a webhook or NATS, on the pool's machine. */
      ca?: string;
      /** The most events in one request to a webhook. The default is 1. */
      batch?: number;
      /** The NATS subject. The default is the path of the URL, or ostraka.events. */
      subject?: string;
      /** A NATS stream must confirm each message. */
      jetstream?: boolean;
      /** The keys for an S3 server. Without them, the daemon uses AWS's credentials file. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      };
      /** Only these buckets may use the target. With none, all may. */
      buckets?: ReadonlyArray<string>;
      /** The most changes that wait for the target. The default is 4000000. */
      backlog?: number;
      /** The default is false. */
      replace?: boolean;
    };
    answer: {
      name: string;
      arn: string;
      kind: "webhook" | "nats" | "s3";
      /** The target's address. It holds no secret, so it leaves out the path of a webhook. */
      address: string;
      /** The buckets that may use the target. An empty list allows all. */
      buckets: ReadonlyArray<string>;
      /** The buckets whose rules name the target. */
      used_by: ReadonlyArray<string>;
      /** The changes that wait for their delivery. */
      backlog: number;
      backlog_max: number;
      /** The age of the oldest of those, or 0. */
      lag_seconds: number;
      /** The count begins when the daemon starts. */
      delivered: number;
      /** The changes that have found the backlog full. */
      dropped: number;
      /** The versions that could not be replicated. */
      failed: number;
      /** The reason for the latest of those. */
      last_refusal: string | null;
      /** What the target has not taken: `locks`, `tags` or `deletions`. */
      lacks?: ReadonlyArray<string>;
      /** The bucket is being searched for versions that lack a copy. */
      scanning: boolean;
      /** The target has taken a change or a test since it was defined, or the daemon started. */
      is_reached?: boolean;
      /** Why the last test failed, unless a change was delivered since. */
      test_failure?: string;
      /** Since when and why deliveries fail. Null unless the last delivery failed. */
      failure: {
        since: number;
        message: string;
      } | null;
      warnings?: ReadonlyArray<string>;
    };
  };
  /** Change a target; omitted fields keep their values, and null removes one. */
  'target-set': {
    request: {
      name: string;
      kind?: "webhook" | "nats" | "s3";
      /** http(s)://HOST/PATH, nats://HOST:PORT, tls://HOST:PORT, or s3://BUCKET/PREFIX?endpoint=URL */
      url?: string;
      token?: string | null;
      ca?: string | null;
      batch?: number | null;
      subject?: string | null;
      jetstream?: boolean | null;
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
      } | null;
      buckets?: ReadonlyArray<string> | null;
      backlog?: number | null;
    };
    answer: {
      name: string;
      arn: string;
      kind: "webhook" | "nats" | "s3";
      /** The target's address. It holds no secret, so it leaves out the path of a webhook. */
      address: string;
      /** The buckets that may use the target. An empty list allows all. */
      buckets: ReadonlyArray<string>;
      /** The buckets whose rules name the target. */
      used_by: ReadonlyArray<string>;
      /** The changes that wait for their delivery. */
      backlog: number;
      backlog_max: number;
      /** The age of the oldest of those, or 0. */
      lag_seconds: number;
      /** The count begins when the daemon starts. */
      delivered: number;
      /** The changes that have found the backlog full. */
      dropped: number;
      /** The versions that could not be replicated. */
      failed: number;
      /** The reason for the latest of those. */
      last_refusal: string | null;
      /** What the target has not taken: `locks`, `tags` or `deletions`. */
      lacks?: ReadonlyArray<string>;
      /** The bucket is being searched for versions that lack a copy. */
      scanning: boolean;
      /** The target has taken a change or a test since it was defined, or the daemon started. */
      is_reached?: boolean;
      /** Why the last test failed, unless a change was delivered since. */
      test_failure?: string;
      /** Since when and why deliveries fail. Null unless the last delivery failed. */
      failure: {
        since: number;
        message: string;
      } | null;
    };
  };
  /** Contact a target, and send a test event to a webhook or to NATS. */
  'target-test': {
    request: {
      name: string;
      /** No event is sent, so a webhook is not contacted. The default is false. */
      connectOnly?: boolean;
    };
    answer: {
      name: string;
      warnings: ReadonlyArray<string>;
    };
  };
  /** Remove a target. */
  'target-remove': {
    request: {
      name: string;
      /** Removes the target even if rules name it, or changes wait for it. The default is false. */
      force?: boolean;
    };
    answer: {
      name: string;
      found: boolean;
      /** The changes that will not be delivered. */
      discarded: number;
    };
  };
  /** Discard the backlog of a target, and reset its counts of dropped and failed changes. */
  'target-clear': {
    request: {
      name: string;
      /** Only this many are discarded, in each partition. */
      oldest?: number;
    };
    answer: {
      name: string;
      found: boolean;
      /** The changes that will not be delivered. */
      discarded: number;
    };
  };
  /** Copy the versions that an S3 target lacks. */
  'target-resync': {
    request: {
      name: string;
      /** The versions that were copied before are sent again. The default is false. */
      all?: boolean;
    };
    answer: {
      name: string;
      found: boolean;
      /** The changes that will not be delivered. */
      discarded: number;
    };
  };
  /** List the notification and replication rules of a bucket, or of all buckets that have any. */
  'rules-list': {
    request: {
      bucket?: string;
    };
    answer: {
      items: ReadonlyArray<{
        bucket: string;
        notification: ReadonlyArray<{
          /** A rule without an id is given one. The default is "". */
          id?: string;
          /** The name of a target. */
          target: string;
          /** The spelling of the target that the S3 API shows. */
          arn?: string;
          /** The default is "". */
          prefix?: string;
          /** The default is "". */
          suffix?: string;
          /** The events that the rule selects, such as "s3:ObjectCreated:*". */
          events: ReadonlyArray<string>;
          /** The kind of XML element that the S3 API shows. */
          element?: "Queue" | "Topic" | "CloudFunction";
        }>;
        replication: ReadonlyArray<{
          /** A rule without an id is given one. The default is "". */
          id?: string;
          /** The name of a target. */
          target: string;
          /** The spelling of the target that the S3 API shows. */
          arn?: string;
          /** The default is "". */
          prefix?: string;
          /** The default is true. */
          enabled?: boolean;
          /** Of the rules for one target that select a version, the one with the highest counts. The default is 0. */
          priority?: number;
          /** The default is []. */
          tags?: ReadonlyArray<{
            key: string;
            value: string;
          }>;
          /** The default is true. */
          delete_markers?: boolean;
          /** The versions that are older than the rule are copied too. The default is true. */
          existing?: boolean;
          /** The class of the copies. */
          storage_class?: string;
          /** The S3 API shows it. It has no effect. */
          role?: string;
        }>;
      }>;
    };
  };
  /** Add or replace the notification rule `rule`, or remove the rule `remove`; with neither, remove all. */
  'notification-set': {
    request: {
      bucket: string;
      rule?: {
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is "". */
        suffix?: string;
        /** The events that the rule selects, such as "s3:ObjectCreated:*". */
        events: ReadonlyArray<string>;
        /** The kind of XML element that the S3 API shows. */
        element?: "Queue" | "Topic" | "CloudFunction";
      };
      remove?: string;
    };
    answer: {
      bucket: string;
      notification: ReadonlyArray<{
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is "". */
        suffix?: string;
        /** The events that the rule selects, such as "s3:ObjectCreated:*". */
        events: ReadonlyArray<string>;
        /** The kind of XML element that the S3 API shows. */
        element?: "Queue" | "Topic" | "CloudFunction";
      }>;
      replication: ReadonlyArray<{
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is true. */
        enabled?: boolean;
        /** Of the rules for one target that select a version, the one with the highest counts. The default is 0. */
        priority?: number;
        /** The default is []. */
        tags?: ReadonlyArray<{
          key: string;
          value: string;
        }>;
        /** The default is true. */
        delete_markers?: boolean;
        /** The versions that are older than the rule are copied too. The default is true. */
        existing?: boolean;
        /** The class of the copies. */
        storage_class?: string;
        /** The S3 API shows it. It has no effect. */
        role?: string;
      }>;
    };
  };
  /** Add or replace the replication rule `rule`, or remove the rule `remove`; with neither, remove all. */
  'replication-set': {
    request: {
      bucket: string;
      rule?: {
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is true. */
        enabled?: boolean;
        /** Of the rules for one target that select a version, the one with the highest counts. The default is 0. */
        priority?: number;
        /** The default is []. */
        tags?: ReadonlyArray<{
          key: string;
          value: string;
        }>;
        /** The default is true. */
        delete_markers?: boolean;
        /** The versions that are older than the rule are copied too. The default is true. */
        existing?: boolean;
        /** The class of the copies. */
        storage_class?: string;
        /** The S3 API shows it. It has no effect. */
        role?: string;
      };
      remove?: string;
    };
    answer: {
      bucket: string;
      notification: ReadonlyArray<{
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is "". */
        suffix?: string;
        /** The events that the rule selects, such as "s3:ObjectCreated:*". */
        events: ReadonlyArray<string>;
        /** The kind of XML element that the S3 API shows. */
        element?: "Queue" | "Topic" | "CloudFunction";
      }>;
      replication: ReadonlyArray<{
        /** A rule without an id is given one. The default is "". */
        id?: string;
        /** The name of a target. */
        target: string;
        /** The spelling of the target that the S3 API shows. */
        arn?: string;
        /** The default is "". */
        prefix?: string;
        /** The default is true. */
        enabled?: boolean;
        /** Of the rules for one target that select a version, the one with the highest counts. The default is 0. */
        priority?: number;
        /** The default is []. */
        tags?: ReadonlyArray<{
          key: string;
          value: string;
        }>;
        /** The default is true. */
        delete_markers?: boolean;
        /** The versions that are older than the rule are copied too. The default is true. */
        existing?: boolean;
        /** The class of the copies. */
        storage_class?: string;
        /** The S3 API shows it. It has no effect. */
        role?: string;
      }>;
    };
  };
  /** List the unfinished multipart uploads of a bucket. */
  'upload-list': {
    request: {
      bucket: string;
      /** The default is "". */
      prefix?: string;
      /** The `next` of the previous page. */
      from?: {
        key: string;
        id?: number;
      };
    };
    answer: {
      items: ReadonlyArray<{
        bucket: string;
        key: string;
        id: string;
        /** The user who started it, or null for an anonymous request. */
        initiator: string | null;
        started_at: number;
        /** When it was started or last received a part. While a part is arriving, that is now. */
        active_at: number;
        parts: number;
        bytes: number;
      }>;
      next: {
        key: string;
        id?: number;
      } | null;
    };
  };
  /** Abort a multipart upload, and free its parts. */
  'upload-abort': {
    request: {
      bucket: string;
      key: string;
      id: string;
      /** An upload that was active within this time stays. */
      idleMs?: number;
    };
    answer: {
      bucket: string;
      key: string;
      id: string;
      /** The user who started it, or null for an anonymous request. */
      initiator: string | null;
      started_at: number;
      /** When it was started or last received a part. While a part is arriving, that is now. */
      active_at: number;
      parts: number;
      bytes: number;
    };
  };
  /** List the buckets of another S3 server. */
  'migrate-buckets': {
    request: {
      /** The URL of an S3 server. */
      from: string;
      /** The keys for the source. They stay in memory. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
        expiresSeconds?: number;
      };
      /** The profile in the daemon's AWS files. It is used without `credentials`, and to renew temporary ones before their `expiresSeconds`. */
      profile?: string;
      region?: string;
      /** The certificates of the authorities that the source is checked against, in PEM. */
      ca?: string;
    };
    answer: {
      buckets: ReadonlyArray<string>;
    };
  };
  /** Start to copy a bucket from another S3 server, or what has changed in it. */
  'migrate-start': {
    request: {
      /** The URL of an S3 server. */
      from: string;
      /** The keys for the source. They stay in memory. */
      credentials?: {
        accessKeyId: string;
        secretAccessKey: string;
        sessionToken?: string;
        expiresSeconds?: number;
      };
      /** The profile in the daemon's AWS files. It is used without `credentials`, and to renew temporary ones before their `expiresSeconds`. */
      profile?: string;
      region?: string;
      /** The certificates of the authorities that the source is checked against, in PEM. */
      ca?: string;
      bucket: string;
      /** The default is false. */
      dryRun?: boolean;
      /** Removes the copied versions that the source no longer has. The default is false. */
      delete?: boolean;
      /** Copies the keys again whose copies were deleted in this pool. */
      recopy?: boolean;
      /** The source is that of the earlier runs, under another URL. The default is false. */
      newAddress?: boolean;
    };
    answer: {
      /** Names this run of this bucket. */
      id: string;
      bucket: string;
      from: string;
      /** MinIO does not list a key such as `a/b` while it has an object `a`, so the run can have missed such keys. */
      from_minio: boolean;
      dry_run: boolean;
      /** `incomplete` means that something was left out by design. Another run continues after `failed` and `interrupted`. */
      state: "waiting" | "copying" | "verifying" | "complete" | "incomplete" | "failed" | "interrupted";
      /** Why the run ended early. */
      error: string | null;
      /** Milliseconds since 1970. */
      started_at: number;
      ended_at: number | null;
      /** The versions and delete markers of the source. It is null until they are counted. */
      total_versions: number | null;
      total_bytes: number | null;
      /** The versions that the run has dealt with. */
      done_versions: number;
      done_bytes: number;
      /** In a dry run, these figures show what a run would do. */
      copied_versions: number;
      copied_bytes: number;
      /** The versions whose tags or locks had changed. */
      updated_versions: number;
      removed_versions: number;
      changed_settings: number;
      /** The source has neither an MD5 nor a checksum of them, so only their length was checked. */
      unverified_versions: number;
      left_out: number;
      failures: number;
    };
  };
  /** Show the last migration of each bucket. */
  'migrate-list': {
    request: {
      /** The `next` of the previous page. The default is "". */
      after?: string;
    };
    answer: {
      items: ReadonlyArray<{
        /** Names this run of this bucket. */
        id: string;
        bucket: string;
        from: string;
        /** MinIO does not list a key such as `a/b` while it has an object `a`, so the run can have missed such keys. */
        from_minio: boolean;
        dry_run: boolean;
        /** `incomplete` means that something was left out by design. Another run continues after `failed` and `interrupted`. */
        state: "waiting" | "copying" | "verifying" | "complete" | "incomplete" | "failed" | "interrupted";
        /** Why the run ended early. */
        error: string | null;
        /** Milliseconds since 1970. */
        started_at: number;
        ended_at: number | null;
        /** The versions and delete markers of the source. It is null until they are counted. */
        total_versions: number | null;
        total_bytes: number | null;
        /** The versions that the run has dealt with. */
        done_versions: number;
        done_bytes: number;
        /** In a dry run, these figures show what a run would do. */
        copied_versions: number;
        copied_bytes: number;
        /** The versions whose tags or locks had changed. */
        updated_versions: number;
        removed_versions: number;
        changed_settings: number;
        /** The source has neither an MD5 nor a checksum of them, so only their length was checked. */
        unverified_versions: number;
        left_out: number;
        failures: number;
      }>;
      /** The value of `after` for the next page, or null. */
      next: string | null;
    };
  };
  /** List what a migration has not copied. */
  'migrate-problems': {
    request: {
      /** The `id` of a run. */
      id: string;
      /** The default is 0. */
      skip?: number;
    };
    answer: {
      /** The next items that were not copied. Empty after the last one, and once the daemon has restarted. */
      items: ReadonlyArray<{
        /** The key of the object. Null for a setting of the bucket. */
        key: string | null;
        /** The id of the version at the source. */
        version: string | null;
        reason: string;
        /** Another run may succeed. Otherwise the item is left out by design. */
        failed: boolean;
      }>;
    };
  };
  /** End migrations, and keep what they have copied. */
  'migrate-cancel': {
    request: {
      /** The default is all. */
      buckets?: ReadonlyArray<string>;
    };
    answer: {
      cancelled: ReadonlyArray<string>;
    };
  };
  /** Show the key slots in force. */
  'encryption-slots': {
    request: Record<string, never>;
    answer: {
      epoch: number;
      version: number;
      lastNumber: number;
      slots: ReadonlyArray<{
        number: number;
        kind: "passphrase" | "key-file" | "recovery";
        created: string;
        argon2id?: {
          memoryKiB: number;
          passes: number;
          lanes: number;
        };
        salt: string;
        wrapped: string;
      }>;
      mac: string;
    };
  };
  /** Replace the key slots, with a proof that the caller has the master key. */
  'encryption-change': {
    request: {
      /** The kind of change to the key slots, for the audit log. */
      action: "add-key" | "remove-key" | "change-passphrase" | "replace-recovery-key";
      base: string;
      lastNumber: number;
      slots: ReadonlyArray<{
        number: number;
        kind: "passphrase" | "key-file" | "recovery";
        created: string;
        argon2id?: {
          memoryKiB: number;
          passes: number;
          lanes: number;
        };
        salt: string;
        wrapped: string;
      }>;
      proof: string;
    };
    answer: {
      added_slots: ReadonlyArray<number>;
      removed_slots: ReadonlyArray<number>;
      /** The directories of the members that did not get the change. */
      outdated_disks: ReadonlyArray<string>;
    };
  };
  /** Create a token for this API; a token can give it only its own scope and lifetime, or less. */
  'token-create': {
    request: {
      name: string;
      /** Names of operations, or their beginnings followed by *. The default is ["*"]. */
      scope?: ReadonlyArray<string>;
      /** The default is false. */
      readOnly?: boolean;
      /** Seconds since 1970. */
      expires?: number;
    };
    answer: {
      name: string;
      /** Names of operations, or their beginnings followed by *. */
      scope: ReadonlyArray<string>;
      read_only: boolean;
      /** Seconds since 1970. */
      created_at: number;
      expires_at: number | null;
      /** The token itself, which is not shown again. */
      token: string;
    };
  };
  /** List the tokens, without their secrets. */
  'token-list': {
    request: Record<string, never>;
    answer: {
      items: ReadonlyArray<{
        name: string;
        /** Names of operations, or their beginnings followed by *. */
        scope: ReadonlyArray<string>;
        read_only: boolean;
        /** Seconds since 1970. */
        created_at: number;
        expires_at: number | null;
      }>;
    };
  };
  /** Revoke a token. */
  'token-delete': {
    request: {
      name: string;
    };
    answer: {
      name: string;
      /** Names of operations, or their beginnings followed by *. */
      scope: ReadonlyArray<string>;
      read_only: boolean;
      /** Seconds since 1970. */
      created_at: number;
      expires_at: number | null;
    };
  };
}
