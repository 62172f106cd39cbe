package miniomc

// Service accounts, which newer releases of mc call access keys.

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"ashlar/tools/internal/cli/ui"
)

type account struct {
	AccessKey, ParentUser, AccountStatus, Name, Description, Policy string
	ImpliedPolicy                                                   bool
	Expiration                                                      *time.Time
}

func expiryText(t *time.Time) string {
	if t == nil || t.Unix() <= 0 {
		return "no-expiry"
	}
	return t.String()
}

// expiration returns nil if no option sets one.
func (s *session) expiration() (*time.Time, error) {
	if s.Has("expiry-duration") {
		d, err := ui.ParseDuration(s.Value("expiry-duration"))
		return new(time.Now().Add(d).UTC()), err
	}
	if !s.Has("expiry") {
		return nil, nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", time.RFC3339} {
		if t, err := time.ParseInLocation(layout, s.Value("expiry"), time.Local); err == nil {
			return new(t.UTC()), nil
		}
	}
	return nil, fmt.Errorf("--expiry %q: want a time such as 2030-12-31 or 2030-12-31T18:00", s.Value("expiry"))
}

// limits returns what --policy and the options for the expiration say. Either may be nil.
func (s *session) limits() (policy json.RawMessage, expires *time.Time, err error) {
	if expires, err = s.expiration(); err == nil && s.Has("policy") {
		policy, err = s.readJSON(s.Value("policy"))
	}
	return policy, expires, err
}

// addAccount chooses the keys itself, so that a repeated request cannot create a second account.
func addAccount(s *session, v *server) error {
	policy, expires, err := s.limits()
	if err != nil {
		return err
	}
	accessKey, secretKey := cmp.Or(s.Value("access-key"), rand.Text()[:20]), cmp.Or(s.Value("secret-key"), (rand.Text() + rand.Text())[:40])
	body := withoutEmpty(fields{"targetUser": s.operand(1), "accessKey": accessKey, "secretKey": secretKey,
		"name": s.Value("name"), "description": s.Value("description"), "policy": policy, "expiration": expires})
	if err := v.admin(http.MethodPut, "add-service-account", nil, sealed(body), nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": accessKey, "secretKey": secretKey}, "Access Key: %s\nSecret Key: %s\nExpiration: %s", accessKey, secretKey, expiryText(expires))
}

func editAccount(s *session, v *server) error {
	policy, expires, err := s.limits()
	if err != nil {
		return err
	}
	key := s.Operands[1]
	body := withoutEmpty(fields{"newStatus": map[string]string{"enable": "on", "disable": "off"}[s.verb], "newSecretKey": s.Value("secret-key"),
		"newName": s.Value("name"), "newDescription": s.Value("description"), "newPolicy": policy, "newExpiration": expires})
	if err := v.admin(http.MethodPost, "update-service-account", query("accessKey", key), sealed(body), nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": key}, "%s service account `%s` successfully.", done[s.verb], key)
}

func listAccounts(s *session, v *server) error {
	var all struct{ Accounts []account }
	if err := v.admin(http.MethodGet, "list-service-accounts", query("user", s.operand(1)), nil, &all); err != nil {
		return err
	}
	heading := fmt.Sprintf("%-20s | %-29s\n", "   Access Key", "Expiry")
	for _, a := range all.Accounts {
		if err := s.reportText(fields{"accessKey": a.AccessKey}, heading+s.sprintf("%-20s | %-29s", a.AccessKey, expiryText(a.Expiration))); err != nil {
			return err
		}
		heading = ""
	}
	return nil
}

func showAccount(s *session, v *server) error {
	var a account
	key := s.Operands[1]
	if err := v.admin(http.MethodGet, "info-service-account", query("accessKey", key), nil, &a); err != nil {
		return err
	}
	policy := "embedded"
	if a.ImpliedPolicy {
		policy = "implied"
	}
	result := fields{"accessKey": key, "parentUser": a.ParentUser, "accountStatus": a.AccountStatus, "name": a.Name, "description": a.Description,
		"impliedPolicy": a.ImpliedPolicy, "policy": json.RawMessage(cmp.Or(a.Policy, "null")), "expiration": a.Expiration}
	return s.report(withoutEmpty(result), "AccessKey: %s\nParentUser: %s\nStatus: %s\nName: %s\nDescription: %s\nPolicy: %s\nExpiration: %s",
		key, a.ParentUser, a.AccountStatus, a.Name, a.Description, policy, expiryText(a.Expiration))
}

func removeAccount(s *session, v *server) error {
	key := s.Operands[1]
	if err := v.admin(http.MethodDelete, "delete-service-account", query("accessKey", key), nil, nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": key}, "Removed service account `%s` successfully.", key)
}
