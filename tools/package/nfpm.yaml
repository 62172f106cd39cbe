# What the packages hold. Paths are those of the repository; ${OUT} has what was built.
name: ashlar
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
release: "1"
section: admin
priority: optional
maintainer: Ashlar maintainers <maintainers@ashlar.invalid>
description: |
  S3-compatible object storage that owns its disks and can be checked
  One binary with the services (storage daemon, placement member, S3 gateway) and the
  commands of whoever runs them. No service starts before its file is in /etc/ashlar.
license: Apache-2.0
depends: [systemd, udev]
recommends: [smartmontools]
rpm:
  buildhost: localhost # the default, this machine's name, is not reproducible
overrides:
  rpm:
    depends: [systemd, systemd-udev]

contents:
  - {src: "${OUT}/ashlar", dst: /usr/bin/ashlar, file_info: {mode: 0755}}
  - {src: "systemd/*.service", dst: /usr/lib/systemd/system/, file_info: {mode: 0644}}
  - {src: "systemd/*.timer", dst: /usr/lib/systemd/system/, file_info: {mode: 0644}}
  - {src: "systemd/*.target", dst: /usr/lib/systemd/system/, file_info: {mode: 0644}}
  - {src: systemd/ashlar.preset, dst: /usr/lib/systemd/system-preset/80-ashlar.preset, file_info: {mode: 0644}}
  - {src: tools/package/needrestart.conf, dst: /etc/needrestart/conf.d/ashlar.conf, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: systemd/ashlar.sysusers, dst: /usr/lib/sysusers.d/ashlar.conf, file_info: {mode: 0644}}
  - {src: systemd/ashlar.tmpfiles, dst: /usr/lib/tmpfiles.d/ashlar.conf, file_info: {mode: 0644}}
  - {src: systemd/65-ashlar.rules, dst: /usr/lib/udev/rules.d/65-ashlar.rules, file_info: {mode: 0644}}
  - {src: systemd/ashlar.catalog, dst: /usr/lib/systemd/catalog/ashlar.catalog, file_info: {mode: 0644}}
  - {src: "systemd/alerts/*", dst: /usr/share/ashlar/alerts/, file_info: {mode: 0644}}
  - {src: "systemd/dashboards/*", dst: /usr/share/ashlar/dashboards/, file_info: {mode: 0644}}
  - {src: "${OUT}/completions/bash/ashlar", dst: /usr/share/bash-completion/completions/ashlar, file_info: {mode: 0644}}
  - {src: "${OUT}/completions/zsh/_ashlar", dst: "${ZSH}/_ashlar", file_info: {mode: 0644}}
  - {src: "${OUT}/completions/fish/ashlar.fish", dst: /usr/share/fish/vendor_completions.d/ashlar.fish, file_info: {mode: 0644}}
  - {src: "${OUT}/man/*.1.gz", dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: "${OUT}/man/*.5.gz", dst: /usr/share/man/man5/, file_info: {mode: 0644}}
  - {src: "${OUT}/man/*.7.gz", dst: /usr/share/man/man7/, file_info: {mode: 0644}}
  - {src: "${OUT}/man/*.8.gz", dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: "${OUT}/examples/*.toml", dst: /usr/share/ashlar/examples/, file_info: {mode: 0644}}
  - {src: "*.md", dst: /usr/share/doc/ashlar/, file_info: {mode: 0644}}
  - {src: "docs/*.md", dst: /usr/share/doc/ashlar/docs/, file_info: {mode: 0644}}
  - {src: "docs/start/*.md", dst: /usr/share/doc/ashlar/docs/start/, file_info: {mode: 0644}}
  - {src: "docs/tasks/*.md", dst: /usr/share/doc/ashlar/docs/tasks/, file_info: {mode: 0644}}
  - {src: "docs/reference/*.md", dst: /usr/share/doc/ashlar/docs/reference/, file_info: {mode: 0644}}
  - {src: "docs/internals/*.md", dst: /usr/share/doc/ashlar/docs/internals/, file_info: {mode: 0644}}
  # Messages and alert rules of older releases name these pages.
  - {src: tasks/recovery.md, dst: /usr/share/doc/ashlar/docs/recovery.md, type: symlink}
  - {src: tasks/security.md, dst: /usr/share/doc/ashlar/docs/security.md, type: symlink}
  - {src: reference/alerts.md, dst: /usr/share/doc/ashlar/docs/status.md, type: symlink}
  - {src: "docs/images/*", dst: /usr/share/doc/ashlar/docs/images/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/ashlar/copyright, file_info: {mode: 0644}}
  - {src: "${OUT}/third-party.gz", dst: /usr/share/doc/ashlar/third-party.gz, file_info: {mode: 0644}}
  - {dst: /etc/ashlar, type: dir, file_info: {mode: 0755}}
  - {dst: /var/lib/ashlar, type: dir, file_info: {mode: 0755}}

scripts:
  postinstall: tools/package/scripts/postinstall.sh
  preremove: tools/package/scripts/preremove.sh
  postremove: tools/package/scripts/postremove.sh
