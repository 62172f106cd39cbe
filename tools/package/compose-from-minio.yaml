# Copies the buckets and users of a MinIO volume to a new volume of Ashlar; see docs/tasks/replace-minio.md.
# Stop MinIO and its applications first. Set the variables that this file names, then run:
#
#   docker volume create ashlar-data
#   docker compose -f compose-from-minio.yaml run --rm import
#   docker compose -f compose-from-minio.yaml down --volumes    # keeps both external volumes
name: from-minio
services:
  # Your MinIO as it ran before, on another port. Add its other variables, above all those of encryption.
  old:
    image: ${MINIO_IMAGE:?name the image that wrote the volume}
    command: [minio, server, /data, --address, ":9010"]
    environment: &root
      MINIO_ROOT_USER: ${MINIO_ROOT_USER:?name the root user}
      MINIO_ROOT_PASSWORD: ${MINIO_ROOT_PASSWORD:?name its password}
    volumes: &drives ["old:/data"]
    depends_on:
      find-drive: {condition: service_completed_successfully}
  # If this fails, the volume or the path is wrong. MinIO would format it, and the import would
  # succeed without your objects. The path is the first in the command of "old".
  find-drive:
    image: ${MC_IMAGE:-localhost/ashlar:minio}
    entrypoint: [mc, stat, /data/.minio.sys/format.json]
    volumes: *drives
  new:
    image: localhost/ashlar:minio
    command: [server, /data]
    environment: *root
    volumes: ["new:/data"]
  # Writes MinIO's users, policies and access keys to a temporary volume.
  export:
    image: ${MC_IMAGE:-localhost/ashlar:minio}
    depends_on: [old]
    entrypoint: [sh, -c]
    command:
      - |
        until mc alias set old http://old:9010 "$$MINIO_ROOT_USER" "$$MINIO_ROOT_PASSWORD"; do sleep 1; done
        mc ready old && cd /work && mc admin cluster iam export old
    environment: *root
    volumes: ["work:/work"]
  import:
    image: localhost/ashlar:minio
    depends_on:
      new: {condition: service_healthy}
      export: {condition: service_completed_successfully}
    command: [import, "http://old:9010", --endpoint, "http://new:9000", --iam, /work/old-iam-info.zip, --final, --verify]
    environment:
      ASHLAR_SOURCE_ACCESS_KEY: ${MINIO_ROOT_USER}
      ASHLAR_SOURCE_SECRET_KEY: ${MINIO_ROOT_PASSWORD}
      ASHLAR_ACCESS_KEY: ${MINIO_ROOT_USER}
      ASHLAR_SECRET_KEY: ${MINIO_ROOT_PASSWORD}
    healthcheck: {disable: true}
    volumes: ["work:/work"]
volumes:
  old: {external: true, name: "${OLD_VOLUME:?name the volume of MinIO}"}
  new: {external: true, name: "${NEW_VOLUME:?name an empty volume}"}
  work:
