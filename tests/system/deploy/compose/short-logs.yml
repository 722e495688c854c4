# Over docker-compose.yml: logs that are as short as they can be, so that who was away is caught up by a whole state.
x-environment: &environment
  CAUSEWAY_LOG_MAX_BYTES: "4194304"

services:
  node0: {environment: *environment}
  node1: {environment: *environment}
  node2: {environment: *environment}
