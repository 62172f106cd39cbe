package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
)

// Ineffective names the settings that can have no effect, with the reason. Check rejects them.
// A service only logs them, because earlier releases started with such files.
func (f *File) Ineffective(cfg any) error {
	var all []error
	reject := func(line int, format string, args ...any) { all = append(all, f.at(line, fmt.Errorf(format, args...))) }
	switch c := cfg.(type) {
	case *placement.Config:
		if stripe := cmp.Or(c.New.StripeSize, 16*ashlar.MiB); c.New.Large != (ashlar.Code{}) && c.New.Large != c.New.Small && c.New.SmallMax >= stripe && !hasBegun(c.Dir) {
			reject(f.line("large"), "large has no effect: small-max-bytes is at least stripe-bytes, so every stripe uses small")
		}
	case *daemon.Config:
		for _, pattern := range c.Disks {
			if _, err := filepath.Match(pattern, ""); err != nil {
				reject(f.lineWith(pattern), "disks: %q has no effect: the pattern is malformed", pattern)
			}
		}
	case *s3gw.Config:
		for i, name := range append(c.Domains[:len(c.Domains):len(c.Domains)], c.WebsiteDomains...) {
			key := "domains"
			if i >= len(c.Domains) {
				key = "website-domains"
			}
			if strings.Trim(name, ".") == "" || strings.ContainsAny(name, "*/:, ") || net.ParseIP(name) != nil {
				reject(f.lineWith(name), "%s: %q has no effect, because no host name ends with it: write a domain without wildcard, scheme and port, such as \"s3.example.org\"", key, name)
			}
		}
		withoutTLS := func(caFile, url string) {
			if caFile != "" && strings.HasPrefix(url, "http://") {
				reject(f.lineWith(caFile), "ca-file has no effect, because the address begins with http://: use https, or remove ca-file")
			}
		}
		if c.Vault != nil {
			withoutTLS(c.Vault.CAFile, c.Vault.Address)
		}
		for _, t := range c.Replication {
			withoutTLS(t.CAFile, t.Endpoint)
		}
		for _, t := range c.Notify {
			withoutTLS(t.CAFile, t.Address)
		}
	}
	return errors.Join(all...)
}
