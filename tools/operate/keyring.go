package operate

import (
	"context"
	"encoding/json"
	"errors"

	"ashlar"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/transit"
	"ashlar/tools/internal/encryption/rewrap"
)

// Keyring is the question whose argument is a KeyringRequest as JSON.
const Keyring = "keyring"

// KeyringRequest asks what needs each key, and may first re-wrap. With names to forget it
// does only that.
type KeyringRequest struct {
	ForgetGateways, ForgetKeys []string
	// AcceptEarlierSecret only lets a replaced secret seal the data disks again.
	AcceptEarlierSecret bool
	// Keyring is the text of the file to re-wrap with; empty only counts.
	Keyring []byte
	Vault   *transit.Config `json:"-"`
	KMS     map[string]string
	Force   bool
}

// KeyringReport has the reason of a rejection, or the result.
type KeyringReport struct {
	rewrap.Report
	Rejected string `json:"rejected,omitempty"`
}

func (c *Cluster) keyring(ctx context.Context, arg string) (*KeyringReport, error) {
	var req KeyringRequest
	if err := json.Unmarshal([]byte(arg), &req); err != nil {
		return nil, err
	}
	return c.Keyring(ctx, req, func(string, ...any) {})
}

// Keyring carries out a request without the time limit of Do. Say is told what it waits for.
func (c *Cluster) Keyring(ctx context.Context, req KeyringRequest, say func(format string, args ...any)) (*KeyringReport, error) {
	return audited(ctx, c, req.record(), func(c *Cluster) (*KeyringReport, error) { return c.runKeyring(ctx, req, say) })
}

func (c *Cluster) runKeyring(ctx context.Context, req KeyringRequest, say func(format string, args ...any)) (*KeyringReport, error) {
	m := c.Maps()
	cluster := &rewrap.Cluster{Meta: rewrap.Bind(c.Meta, m), Shards: len(m.Shards), Status: c.Status, Say: say, Progress: c.Progress}
	var report *rewrap.Report
	var err error
	switch {
	case req.AcceptEarlierSecret:
		return &KeyringReport{}, cluster.AcceptEarlierSecret(ctx, c.Maps)
	case len(req.ForgetGateways)+len(req.ForgetKeys) > 0:
		return &KeyringReport{}, cluster.Forget(ctx, req.ForgetGateways, req.ForgetKeys)
	case len(req.Keyring) == 0:
		report, err = cluster.Survey(ctx)
	default:
		with := rewrap.Request{KMS: req.KMS, Force: req.Force}
		if with.Ring, err = keyring.Parse(req.Keyring); err == nil && req.Vault != nil {
			with.Vault, err = transit.New(*req.Vault)
		}
		if err == nil {
			report, err = cluster.Rewrap(ctx, with)
		}
	}
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Kind == ashlar.Denied {
		return &KeyringReport{Rejected: err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	return &KeyringReport{Report: *report}, nil
}
