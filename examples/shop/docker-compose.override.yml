# The databases of docs/redis/application.md. Copy this file to the root of the repository, where git ignores it.
services:
  node0: &settings
    environment:
      CAUSEWAY_REDIS_CACHE: "1"
      CAUSEWAY_REDIS_ORDERED: "2"
      CAUSEWAY_REDIS_ORDERED_MAJORITY: "1"
      CAUSEWAY_REDIS_SESSIONS: "3"
  node1: *settings
  node2: *settings
