package settings

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"

	"ashlar/s3gw"
)

// accounts are the users that the units run the services as.
var accounts = map[string]string{"placement": "ashlar-placement", "daemon": "ashlar", "gateway": "ashlar-gateway"}

// unreadable names the files that a service of systemd needs and its user cannot read. It
// knows only when asked by root about the file that the unit names.
func unreadable(path, service string, cfg any) (remarks []string) {
	if os.Geteuid() != 0 || path != "/etc/ashlar/"+service+".toml" {
		return nil
	}
	u, err := user.Lookup(accounts[service])
	if err != nil {
		return nil
	}
	groups, err := u.GroupIds()
	if err != nil {
		return nil
	}
	files := []string{path}
	if c, ok := cfg.(*s3gw.Config); ok {
		files = append(files, c.KeyringFile, c.TLSCertFile, c.TLSKeyFile)
		for _, s := range secretsOf(c) {
			files = append(files, s.path)
		}
		if c.Vault != nil {
			files = append(files, c.Vault.CAFile)
		}
		for _, t := range c.Replication {
			files = append(files, t.CAFile)
		}
		for _, t := range c.Notify {
			files = append(files, t.CAFile)
		}
	}
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil || mayRead(info, u.Uid, groups) {
			continue
		}
		remarks = append(remarks, fmt.Sprintf("%s cannot be read by the user %s: run chgrp %s %s && chmod 640 %s", file, u.Username, u.Username, file, file))
	}
	return remarks
}

func mayRead(info fs.FileInfo, uid string, groups []string) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	mode := info.Mode().Perm()
	switch {
	case !ok:
		return true
	case strconv.Itoa(int(owner.Uid)) == uid:
		return mode&0o400 != 0
	case slices.Contains(groups, strconv.Itoa(int(owner.Gid))):
		return mode&0o040 != 0
	}
	return mode&0o004 != 0
}
