# compose.yaml gives this file to "ostraka server --config". docs/guides/apply.md describes it.
prune: true

buckets:
  uploads:
    private: true

# users:
#   shop:
#     policies: [read-write]
#     keys:
#       shop-key: { secret-env: SHOP_SECRET } # Add the variable to compose.yaml.
#
# snapshots: { hourly: 24, daily: 30 }
