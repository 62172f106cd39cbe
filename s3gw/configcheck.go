package s3gw

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"ashlar"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/internal/https/certfile"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
)

// Check rejects a configuration with which Main would not start, without the network. An error has kind
// Invalid and names the key. Files that only the service can read are not checked, nor is what TLSDir
// holds.
func (c *Config) Check() error {
	return errors.Join(c.check(), c.checkFiles())
}

// CheckValues is Check without the files that the configuration names.
func (c *Config) CheckValues() error {
	return errors.Join(c.check(), c.checkAccountValues(), c.checkKeyValues(), c.checkTargetValues())
}

// checkAccountValues checks the root key and [[accounts]], assuming that the root secret will be right.
func (c *Config) checkAccountValues() error {
	if c.RootSecretFile == "" { // the next start may have another environment
		_, err := iam.NewStatic(iam.KeyConfig{}, c.Accounts)
		return invalid("accounts", err)
	}
	root := iam.KeyConfig{AccessKey: c.RootAccessKey, SecretKey: "unread"}
	for _, account := range c.Accounts {
		for _, key := range account.Keys {
			if key.AccessKey == root.AccessKey {
				root = key
			}
		}
	}
	_, err := c.accounts(root)
	return err
}

// checkKeyValues is openKeys without its files.
func (c *Config) checkKeyValues() error {
	bare := Config{DefaultEncryption: c.DefaultEncryption}
	if c.Vault != nil {
		bare.Vault = new(*c.Vault)
		bare.Vault.CAFile = ""
	} else if c.KeyringFile != "" {
		return nil // only the file says which keys there are
	}
	_, err := bare.openKeys()
	return err
}

// checkTargetValues checks [[notify]] and [[replication]] without their files.
func (c *Config) checkTargetValues() error {
	var all []error
	declared := map[string]bool{}
	report := func(table, name string, err error) {
		key := table + " " + name
		if declared[key] {
			err = errors.New("it is declared twice")
		}
		declared[key] = true
		if err != nil {
			all = append(all, invalid(table, fmt.Errorf("target %q: %w", name, err)))
		}
	}
	for _, t := range c.Notify {
		report("notify", t.Name, t.Check())
	}
	for _, t := range c.Replication {
		report("replication", t.Name, t.Check())
	}
	return errors.Join(all...)
}

// invalid is the error for the value of a key, or nil.
func invalid(key string, err error) error {
	if err == nil {
		return nil
	}
	return ashlar.E("s3gw: config", key, ashlar.Invalid, err)
}

// check finds the errors that show without the files that the configuration names.
func (c *Config) check() error {
	var all []error
	report := func(key string, errs ...error) {
		for _, err := range errs {
			all = append(all, invalid(key, err))
		}
	}
	report("", c.checkListeners())
	for _, name := range c.TLSNames {
		report("tls-names", httpsca.CheckName(name))
	}
	if len(c.Placement) == 0 {
		report("placement", errors.New("placement is missing: list the members' addresses"))
	}
	report("tls-mode", secure.CheckTLS(c.TLSDir, c.TLSMode))
	report("console", c.CheckConsole())
	report("console-mode", c.checkConsoleMode())
	report("console-s3-url", c.checkConsoleS3URL())
	if c.ObjectOwnership != "" && s3.CheckOwnership(c.ObjectOwnership) != nil {
		report("object-ownership", fmt.Errorf("want %s, %s or %s", s3.OwnerEnforced, s3.OwnerPreferred, s3.ObjectWriter))
	}
	report("cors-origins", checkOrigins(c.CORSOrigins))
	report("answers", CheckAnswers(c.Answers))
	report("default-encryption", CheckDefaultEncryption(c.DefaultEncryption))
	if c.KeyringOnDisks != nil && *c.KeyringOnDisks && c.KeyringFile == "" {
		report("keyring-on-disks", errors.New("true has no effect without keyring-file: remove the line"))
	}
	for _, u := range c.OIDCIssuers {
		report("oidc-issuers", oidc.CheckURL(u))
	}
	c.checkSignOn(report)
	report("website-domains", c.checkDomains())
	for key, d := range map[string]*Duration{"shutdown-delay": c.ShutdownDelay, "shutdown-grace": c.ShutdownGrace} {
		if d != nil && *d < 0 { // a number without quotes does not pass UnmarshalText
			report(key, errors.New("must not be negative"))
		}
	}
	report("lifecycle-day", CheckLifecycleDay(time.Duration(c.LifecycleDay)))
	report("partition-bytes", CheckPartitionBytes(c.PartitionBytes))
	if c.NotifyQueueMax < 0 {
		report("notify-queue-max", errors.New("must not be negative"))
	}
	report("rates", c.Rates.check()...)
	return errors.Join(all...)
}

// CheckPartitionBytes rejects a size at which partitions would split for a few objects.
func CheckPartitionBytes(n int64) error {
	if n != 0 && n < 64<<10 {
		return errors.New("must be at least 64KiB")
	}
	return nil
}

// CheckLifecycleDay rejects a length of a day that lifecycle rules and weekly inventory
// reports cannot count with. Zero is 24 hours.
func CheckLifecycleDay(day time.Duration) error {
	const longest = math.MaxInt64 / 7 / time.Hour * time.Hour
	if day < 0 || day > longest {
		return fmt.Errorf("want a time such as 10s, up to %dh", longest/time.Hour)
	}
	return nil
}

func (c *Config) checkListeners() error {
	switch {
	case c.Listen == "" && c.TLSListen == "":
		return errors.New("set listen, tls-listen, or both")
	case c.TLSOwnCA && c.TLSCertFile+c.TLSKeyFile == "":
		if c.TLSListen == "" || c.KeyringFile == "" {
			return errors.New("tls-own-ca needs tls-listen, and keyring-file, which has the CA's secret")
		}
	case (c.TLSListen == "") != (c.TLSCertFile == "") || (c.TLSListen == "") != (c.TLSKeyFile == ""):
		return errors.New("tls-listen, tls-cert-file and tls-key-file go together")
	}
	return nil
}

// checkFiles opens what Main opens.
func (c *Config) checkFiles() error {
	var all []error
	report := func(err error) { all = append(all, withoutUnreadable(err)) }
	root, err := c.rootKey()
	report(err)
	if err != nil || c.RootSecretFile == "" { // the service has an environment of its own
		_, err = iam.NewStatic(iam.KeyConfig{}, c.Accounts)
		err = invalid("accounts", err)
	} else {
		_, err = c.accounts(root)
	}
	report(err)
	_, err = c.openSignOn()
	report(err)
	_, err = c.openKeys()
	report(err)
	if c.RecoverySecretFile != "" {
		_, err = c.RecoverySecret()
		report(err)
	}
	if c.TLSCertFile != "" && c.TLSKeyFile != "" {
		_, err = certfile.Open(c.TLSCertFile, c.TLSKeyFile, time.Now, nil)
		report(invalid("tls-cert-file", err))
	} else if c.TLSOwnCA && err == nil && c.KeyringFile != "" {
		_, err = c.ownCA()
		report(invalid("tls-own-ca", err))
	}
	_, err = replicator.Open(c.Replication)
	report(invalid("replication", withoutUnreadable(err)))
	_, end, err := openTargets(c.Notify, c.Region)
	report(err)
	if err == nil {
		end()
	}
	return errors.Join(all...)
}

// withoutUnreadable drops the errors about files that only the service can read.
func withoutUnreadable(err error) error {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		var left []error
		for _, e := range all.Unwrap() {
			left = append(left, withoutUnreadable(e))
		}
		return errors.Join(left...)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
