# A cluster of three containers; see docs/start/container-cluster.md. It survives the loss of one container or
# volume, but not of the machine or of the drive with the volumes, and the status warns of both.
# Put the secrets into a file .env beside this one, and keep a copy of it: objects cannot be read without
# the cluster secret.
#
#   printf 'ASHLAR_SECRET_KEY=%s\nASHLAR_CLUSTER_SECRET=%s\n' $(openssl rand -hex 20) $(openssl rand -hex 20) > .env
#   docker compose build
#   docker compose --file compose-cluster.yaml up --detach --wait
name: ashlar-cluster

x-node: &node
  image: localhost/ashlar
  environment:
    ASHLAR_PEERS: ashlar-1,ashlar-2,ashlar-3
    ASHLAR_CLUSTER_SECRET: ${ASHLAR_CLUSTER_SECRET:?choose a secret of at least 32 characters for the cluster}
    ASHLAR_ACCESS_KEY: ADMIN
    ASHLAR_SECRET_KEY: ${ASHLAR_SECRET_KEY:?choose a secret for the root key}
    ASHLAR_BUCKETS: photos,backups
    ASHLAR_CAPACITY: 10GiB
  healthcheck:
    test: ["CMD","/usr/bin/ashlar","container","health"]
    interval: 10s
    timeout: 10s
    start_period: 30m
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

# Each container serves all objects.
services:
  ashlar-1:
    <<: *node
    hostname: ashlar-1
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["data-1:/data"]
  ashlar-2:
    <<: *node
    hostname: ashlar-2
    ports: ["127.0.0.1:9010:9000"]
    volumes: ["data-2:/data"]
  ashlar-3:
    <<: *node
    hostname: ashlar-3
    ports: ["127.0.0.1:9020:9000"]
    volumes: ["data-3:/data"]

volumes:
  data-1:
  data-2:
  data-3:
