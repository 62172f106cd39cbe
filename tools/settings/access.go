package settings

import (
	"fmt"
	"os"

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
	for _, file := range append([]string{path}, fileaccess.NamedIn(cfg)...) {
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
