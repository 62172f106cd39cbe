package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"ashlar/s3gw"
	"ashlar/s3gw/textfile"
)

// secretMin is the length below which the root secret gets a remark.
const secretMin = 16

// secretFile is a file that holds one secret, and the key that names it.
type secretFile struct{ key, path string }

// secretsOf lists the files with one secret that a gateway reads.
func secretsOf(c *s3gw.Config) (files []secretFile) {
	add := func(key, path string) {
		if path != "" {
			files = append(files, secretFile{key, path})
		}
	}
	add("root-secret-file", c.RootSecretFile)
	if c.Vault != nil {
		add("token-file", c.Vault.TokenFile)
	}
	if c.OIDC != nil {
		add("client-secret-file", c.OIDC.ClientSecretFile)
	}
	if c.LDAP != nil {
		add("bind-password-file", c.LDAP.BindPasswordFile)
	}
	for _, t := range c.Replication {
		add("secret-file", t.SecretFile)
	}
	for _, t := range c.Notify {
		add("token-file", t.TokenFile)
		add("password-file", t.PasswordFile)
	}
	return files
}

// remark says what is unwise about a secret's file, if this user can read it. It may be readable only
// by the service.
func (s secretFile) remark() string {
	secret, err := textfile.Secret(s.path)
	if errors.Is(err, fs.ErrPermission) {
		return ""
	}
	if err != nil {
		return "names a file that is of no use yet: " + err.Error()
	}
	place, _ := textfile.Path(s.path)
	info, err := os.Stat(place)
	switch {
	case err == nil && info.Mode().Perm()&0o004 != 0:
		return "names a file that everybody may read: run chmod o= " + s.path
	case strings.ContainsAny(secret, "\r\n"):
		return "names a file with several lines, which are one secret together: leave one"
	case s.key == "root-secret-file" && len(secret) < secretMin:
		return fmt.Sprintf("names a secret of less than %d characters: use a longer one", secretMin)
	}
	return ""
}
