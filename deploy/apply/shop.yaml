topics:
  - name: orders
    partitions: 6
    configs: { retention.ms: 2592000000 }
users:
  - { name: shop, passwordEnv: SHOP_PASSWORD }
acls:
  - { user: shop, operations: [read, write], topic: orders }
  - { user: shop, operations: read, group: shop-, prefix: true }
quotas:
  - user: shop
    configs: { producer_byte_rate: 1048576 }
