package dev

import (
	"fmt"

	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/tools/settings"
)

// accountsFile is a file of accounts, as they stand in gateway.toml.
type accountsFile struct {
	Accounts []iam.AccountConfig `toml:"accounts"`
}

// readAccounts reads the accounts of a test cluster; there need be none.
func (c *Config) readAccounts() ([]iam.AccountConfig, error) {
	if c.ObjectOwnership != "" && s3.CheckOwnership(c.ObjectOwnership) != nil {
		return nil, fmt.Errorf("--object-ownership %s: want %s, %s or %s", c.ObjectOwnership, s3.OwnerEnforced, s3.OwnerPreferred, s3.ObjectWriter)
	}
	if c.Region != "" && !s3.IsRegion(c.Region) {
		return nil, fmt.Errorf("--region %q: want %s", c.Region, s3.RegionForm)
	}
	if err := s3gw.CheckAnswers(c.Answers); err != nil {
		return nil, err
	}
	if err := s3gw.CheckDefaultEncryption(c.DefaultEncryption); err != nil {
		return nil, err
	}
	if c.AccountsFile == "" {
		return nil, nil
	}
	var file accountsFile
	if _, err := settings.Read(c.AccountsFile, &file); err != nil {
		return nil, err
	}
	return file.Accounts, nil
}

// directory returns the accounts with the root key's.
func (c *Config) directory() (*iam.Static, error) {
	accounts, err := c.readAccounts()
	if err != nil {
		return nil, err
	}
	return iam.NewStatic(iam.KeyConfig{AccessKey: c.AccessKey, SecretKey: c.SecretKey}, accounts)
}
