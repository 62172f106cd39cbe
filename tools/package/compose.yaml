# One server on a volume; see docs/start/container.md. Put the secret into a file .env beside this one:
#
#   echo "ASHLAR_SECRET_KEY=$(openssl rand -hex 20)" > .env
#   docker compose up --detach --wait
name: ashlar
services:
  ashlar:
    image: localhost/ashlar
    build:
      context: ../..
      dockerfile: tools/package/Dockerfile
    environment:
      ASHLAR_ACCESS_KEY: ADMIN
      ASHLAR_SECRET_KEY: ${ASHLAR_SECRET_KEY:?choose a secret for the root key}
      ASHLAR_BUCKETS: photos,backups
      ASHLAR_CAPACITY: 10GiB
    ports:
      - 127.0.0.1:9000:9000
    volumes:
      - data:/data
    # For blank disks in place of the file on the volume, remove ASHLAR_CAPACITY and add:
    # devices:
    #   - /dev/disk/by-id/ata-FIRST:/dev/ashlar/1
    #   - /dev/disk/by-id/ata-SECOND:/dev/ashlar/2
    # group_add: ["6"]    # the group of the devices: stat -L -c %g DEVICE
    healthcheck:
      test: ["CMD","/usr/bin/ashlar","container","health"]
      interval: 10s
      timeout: 10s
      start_period: 30m
    restart: unless-stopped
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
volumes:
  data:
