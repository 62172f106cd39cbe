package sitesync

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication"
)

// What defeats the deletion delay. These are warnings, and leave the pair healthy: a promotion would work.

const (
	rootSecretWarning = "the primary's secret-file has the standby's root secret, with which an intruder could destroy the deleted versions there: " +
		"replace it with the result of `ashlar site secret` at the standby"
	sameRootWarning = "both sites have the same root secret, with which an intruder at the primary could destroy the deleted versions at the standby: " +
		"change it at one site, and give the other the new result of `ashlar site secret`"
	overwritesWarning = "the standby runs version 5, so it keeps no overwritten content, and the primary can destroy any version there at once: " +
		"complete its upgrade, and start what `ashlar status` there shows as offline"
)

// exposure is the part of the state that says why the delay may not protect.
type exposure struct {
	// Exposed says that the primary has the standby's root secret in a file, and SameRoot that it is also its own.
	Exposed, SameRoot bool `json:",omitempty"`
	// SharedKeys are the access keys of the standby's root account that the primary declares too.
	SharedKeys []string `json:",omitempty"`
	// LosesOverwritten says that the standby destroys overwritten content at once.
	LosesOverwritten bool `json:",omitempty"`
}

// exposureOf compares the profiles of two sites.
func exposureOf(primary, standby *profile) exposure {
	e := exposure{Exposed: primary.HoldsRootSecret, SameRoot: primary.SharesRootSecret || standby.SharesRootSecret, LosesOverwritten: !standby.KeepsOverwritten}
	for _, id := range standby.OperatorKeys {
		// Two root keys often have one id, and different secrets.
		if primary.Keys[id] != "" || id == primary.RootKey && id != standby.RootKey {
			e.SharedKeys = append(e.SharedKeys, id)
		}
	}
	return e
}

func (e exposure) warnings() (all []string) {
	if e.LosesOverwritten {
		all = append(all, overwritesWarning)
	}
	if e.SameRoot {
		all = append(all, sameRootWarning)
	}
	if e.Exposed {
		all = append(all, rootSecretWarning)
	}
	if e.SharedKeys != nil {
		all = append(all, "both sites declare "+enumerate("the access key %q", e.SharedKeys)+
			", with which an intruder at the primary could destroy the deleted versions at the standby: "+
			"remove it from [[accounts]] in gateway.toml, and use the key of a user instead")
	}
	return all
}

// operatorKeys returns the configured access keys of the root account.
func (s *Service) operatorKeys() []string {
	keys, operator := s.cfg.Directory.Static.ConfiguredKeys(), s.cfg.Directory.Operator()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(id string) bool {
		return operator == nil || keys[id].Account != operator.Canonical
	})
}

// signer is a Peer that knows the key with which it signs its calls.
type signer interface {
	signingKey() (iam.KeyConfig, error)
}

// checkPeerSecret reports whether this site calls the other with that one's root secret, and whether both have the
// same. It compares what it signs with, so no digest of a root secret has to leave a site.
func (s *Service) checkPeerSecret(st *state) (holdsRoot, sharesRoot bool) {
	peer, ok := s.cfg.Peers[st.Peer].(signer)
	if !ok {
		return false, false
	}
	key, err := peer.signingKey()
	if err != nil { // the calls fail too
		return false, false
	}
	own := iam.KeyConfig{AccessKey: key.AccessKey, SecretKey: s.cfg.Directory.RootSecret()}
	if !strings.HasPrefix(key.SecretKey, replication.SiteSecretPrefix) {
		return true, key.SecretKey == own.SecretKey
	}
	derive, _ := s.siteSecrets.LoadOrStore(own, sync.OnceValues(func() (string, error) { return replication.SiteSecret(own.AccessKey, own.SecretKey) }))
	derived, err := derive.(func() (string, error))()
	return false, err == nil && derived == key.SecretKey
}
