# An S3 server on three disks. docs/start/container.md describes the variables.
name: ostraka

services:
  ostraka:
    image: localhost/ostraka
    build:
      context: .
      dockerfile: Containerfile
    command: [server, /data1, /data2, /data3, --config, /etc/ostraka.yaml]
    environment:
      OSTRAKA_ROOT_USER: ${OSTRAKA_ROOT_USER:?name the administrator}
      OSTRAKA_ROOT_PASSWORD: ${OSTRAKA_ROOT_PASSWORD:?give the administrator a password}
    # Named volumes share one device, so they do not protect against its failure. Set each variable to a directory on its own disk.
    # With SELinux, "z" labels the files so that a container may use them. Elsewhere it has no effect.
    volumes:
      - ${OSTRAKA_DISK1:-data1}:/data1:z
      - ${OSTRAKA_DISK2:-data2}:/data2:z
      - ${OSTRAKA_DISK3:-data3}:/data3:z
      - ./ostraka.yaml:/etc/ostraka.yaml:ro,z
    # Both ports speak plain HTTP, so only this machine can reach the console.
    ports:
      - '9000:9000'
      - '127.0.0.1:9001:9001'
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    restart: unless-stopped
    stop_grace_period: 1m

volumes:
  data1:
  data2:
  data3:
