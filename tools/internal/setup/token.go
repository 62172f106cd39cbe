package setup

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
)

const (
	tokenPrefix = "ashlar-server1."
	// joinCommand precedes the printed token. Scripts search for it.
	joinCommand = "ashlar setup --join "
	tokenLife   = time.Hour
)

// token names the placement member that keeps its invitation.
type token struct {
	pki.Token
	member string
}

func (t token) String() string {
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(t.Authority[:], t.Secret[:], []byte(t.member+";")))
}

func parseToken(text string) (t token, err error) {
	text, prefixed := strings.CutPrefix(strings.TrimPrefix(strings.TrimSpace(text), joinCommand), tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	b = b[copy(t.Authority[:], b):]
	b = b[copy(t.Secret[:], b):]
	member, complete := strings.CutSuffix(string(b), ";")
	if _, _, bad := net.SplitHostPort(member); !prefixed || err != nil || !complete || bad != nil {
		return t, invalid("this is not a complete token, which begins with %s: `ashlar setup` on the first server prints one", tokenPrefix)
	}
	t.member = member
	return t, nil
}

func tokenKey(text string) ([sha256.Size]byte, error) {
	t, err := parseToken(text)
	if err != nil {
		return [sha256.Size]byte{}, err
	}
	return t.Key()
}

// Plan is what the first server has decided for all.
type Plan struct {
	Cluster string           `json:"cluster"`
	ID      ashlar.ClusterID `json:"id,omitzero"`
	Zone    string           `json:"zone"`
	Servers int              `json:"servers"`
	Members int              `json:"members"`
	Large   ashlar.Code      `json:"large"`
	Small   ashlar.Code      `json:"small"`
	// DisksNeeded is the minimum for each server until the cluster is formed.
	DisksNeeded int `json:"disks_needed"`
	// Formed: a new server gets data only through `ashlar plan`.
	Formed bool `json:"formed,omitempty"`
	// GatewayKeys were added to the inviting server's gateway.toml by hand.
	GatewayKeys []string `json:"gateway_keys,omitempty"`
	// TLSNames are those of the inviting server's gateway.
	TLSNames []string `json:"tls_names,omitempty"`
	// Keys identify those of the keyring.
	Keys []keyring.Key `json:"keys,omitempty"`
	// KeyringOffDisks: the gateways keep the keyring off the data disks.
	KeyringOffDisks bool `json:"keyring_off_disks,omitempty"`
	// Recovering: the quorum is new, and the cluster is recovered from the disks of Servers.
	Recovering bool `json:"recovering,omitempty"`
}

// secrets must be the same on all gateways.
type secrets struct {
	RootAccessKey string `json:"root_access_key"`
	RootSecret    string `json:"root_secret"`
	Keyring       []byte `json:"keyring"`
}

// invite creates a token with the gateway's present keys.
func (r *Installer) invite(p Plan, gateway s3gw.Config, servers int) (string, error) {
	keys := secrets{RootAccessKey: gateway.RootAccessKey}
	var errs [2]error
	keys.RootSecret, errs[0] = textfile.Secret(gateway.RootSecretFile)
	keys.Keyring, errs[1] = textfile.Read(gateway.KeyringFile)
	dir, now := r.TLSDir(PlacementService), time.Now()
	ca, err := pki.OpenAuthority(dir)
	if err := errors.Join(err, errs[0], errs[1]); err != nil {
		return "", err
	}
	ring, err := keyring.Parse(keys.Keyring)
	if err != nil {
		return "", err
	}
	p.GatewayKeys, p.Keys, p.TLSNames = r.addedGatewayKeys(), ring.Keys(), gateway.TLSNames
	p.KeyringOffDisks = !gateway.KeepsKeyringOnDisks()
	t := token{pki.NewToken(ca.Certificate(), ""), r.Self().RPC}
	invitation := pki.Invitation{Until: now.Add(tokenLife), Servers: servers, Members: p.Members}
	plain, err := json.Marshal(keys)
	invitation.Plan, errs[0] = json.Marshal(p)
	invitation.Secrets, errs[1] = t.Seal(plain)
	key, errKey := t.Key()
	if err := errors.Join(err, errs[0], errs[1], errKey); err != nil {
		return "", err
	}
	return t.String(), errors.Join(pki.ForgetInvitations(dir, now), invitation.Save(dir, key), r.giveTree(dir, PlacementService.user))
}

func (r *Installer) addedGatewayKeys() []string {
	var all map[string]any
	if text, err := os.ReadFile(r.ConfigPath("gateway.toml")); err != nil || toml.Unmarshal(text, &all) != nil {
		return nil
	}
	for _, key := range strings.Fields("name listen tls-listen tls-cert-file tls-key-file tls-own-ca tls-names tls-dir placement root-access-key root-secret-file keyring-file keyring-on-disks console console-mode console-s3-url metrics-listen") {
		delete(all, key)
	}
	return slices.Sorted(maps.Keys(all))
}
