package settings

import (
	"fmt"
	"os"

	"ashlar/s3gw"
	"ashlar/tools/internal/config/fileaccess"
)

// accounts are the users that the units run the services as.
var accounts = map[string]string{"placement": "ashlar-placement", "daemon": "ashlar", "gateway": "ashlar-gateway"}

// unreadable names the files that a service of systemd needs and its user cannot read. It
// knows only when asked by root about the file that the unit names.
func unreadable(path, service string, cfg any) (remarks []string) {
	if os.Geteuid() != 0 || path != "/etc/ashlar/"+service+".toml" {
		return nil
	}
	account, err := fileaccess.Lookup(accounts[service])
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
		if c.OIDC != nil {
			files = append(files, c.OIDC.CAFile)
		}
		if c.LDAP != nil {
			files = append(files, c.LDAP.CAFile)
		}
		for _, t := range c.Replication {
			files = append(files, t.CAFile)
		}
		for _, t := range c.Notify {
			files = append(files, t.CAFile)
		}
	}
	for _, file := range files {
		if _, err := os.Stat(file); err != nil {
			continue
		}
		if err := account.CheckGrantable(file); err != nil {
			remarks = append(remarks, err.Error())
		} else if advice := account.Advice(file); advice != "" {
			remarks = append(remarks, fmt.Sprintf("%s cannot be read by the user %s: run %s", file, account.Name, advice))
		}
	}
	return remarks
}
