package replicator

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"

	"ashlar"
	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/textfile"
	"ashlar/s3gw/trust"
)

const (
	// requestsDefault bounds what one gateway asks of a target at once.
	requestsDefault = transfer.RequestsDefault
	requestsMax     = 1024
)

// Config declares a target: an S3 endpoint that buckets may be replicated to.
type Config struct {
	// Name is what rules call it: 1 to 64 of a-z, 0-9 and "-".
	Name     string `toml:"name"`
	Endpoint string `toml:"endpoint"`
	// Region is signed for; us-east-1 if empty.
	Region    string `toml:"region,omitempty"`
	AccessKey string `toml:"access-key"`
	// SecretFile is read for each request.
	SecretFile string `toml:"secret-file"`
	// CAFile holds the certificates, in PEM, to trust instead of the system's. A change needs no restart.
	CAFile string `toml:"ca-file,omitempty"`
	// PlainHTTP allows an endpoint without TLS on another machine.
	PlainHTTP bool `toml:"plain-http,omitempty"`
	// Accounts are the ids of the accounts that may use it, beside that of the root key.
	Accounts []string `toml:"allowed-accounts,omitempty"`
	// Destinations are pairs [ACCOUNT/]SOURCE:DESTINATION, with * as a wildcard, that need no
	// other permission. With OnlyAllowed no other pair is replicated.
	Destinations []string `toml:"allowed-destinations,omitempty"`
	OnlyAllowed  bool     `toml:"only-allowed-destinations,omitempty"`
	// LifecycleMarkers also sends the delete markers that lifecycle rules create.
	LifecycleMarkers bool `toml:"lifecycle-markers,omitempty"`
	// VerbatimKeys says that the store keeps object keys such as "/a" and "a/../b" as they are.
	VerbatimKeys bool `toml:"verbatim-keys,omitempty"`
	// UnencryptedReplicas leaves the replicas of SSE-S3 versions to the default encryption of their destination.
	UnencryptedReplicas bool `toml:"unencrypted-replicas,omitempty"`
	// DeleteVersions also deletes at the target a version that a client deletes permanently.
	DeleteVersions bool `toml:"delete-versions,omitempty"`
	// Requests is how many requests each gateway sends at once, at most.
	Requests int `toml:"requests,omitempty"`
	// BytesPerSecond limits the content that each gateway sends; 0 is no limit.
	BytesPerSecond float64 `toml:"bytes-per-second,omitempty"`
}

// Target is an open target. It need not be reachable.
type Target struct {
	Config
	base  *url.URL
	http  *http.Client
	slots chan struct{} // holds a token for each request under way
	link  *transfer.Link

	listed    atomic.Pointer[catalog]
	allBlanks atomic.Bool // it folds all white space in signed headers
	assembles atomic.Bool // its last probe had AssemblesHeader
	noSums    sync.Map    // the kinds of checksum that it has rejected
	// ignoresEncryption: it has stored a replica unencrypted, although it was asked to encrypt it.
	ignoresEncryption atomic.Bool
}

// Targets are the declared targets by name.
type Targets map[string]*Target

// Open opens what is declared. Errors have kind Invalid.
func Open(list []Config) (Targets, error) {
	targets := Targets{}
	var errs []error
	for _, c := range list {
		t, err := open(c)
		if err == nil && targets[c.Name] != nil {
			err = errors.New("it is declared twice")
		}
		if err != nil {
			errs = append(errs, ashlar.E("replication: target", c.Name, ashlar.Invalid, err))
			continue
		}
		targets[c.Name] = t
	}
	return targets, errors.Join(errs...)
}

// Check rejects the settings that Open would reject whatever the target's files hold. It reads none.
func (c *Config) Check() error {
	if err := notify.CheckName(c.Name); err != nil {
		return err
	}
	base, err := url.Parse(c.Endpoint)
	switch {
	case err != nil || base.Host == "" || base.Scheme != "http" && base.Scheme != "https" || base.User != nil || base.RequestURI() != "/":
		return errors.New("endpoint: want https://HOST or https://HOST:PORT, without keys and without a bucket")
	case !c.PlainHTTP && !trust.Private(base):
		return errors.New("endpoint: objects would be sent unencrypted: use https, or set plain-http = true")
	case c.AccessKey == "" || c.SecretFile == "":
		return errors.New("set access-key and secret-file")
	case c.Requests < 0 || c.Requests > requestsMax:
		return fmt.Errorf("requests is %d: want 1 to %d", c.Requests, requestsMax)
	case c.BytesPerSecond != 0 && !(c.BytesPerSecond >= transfer.BytesPerSecondMin && c.BytesPerSecond <= math.MaxInt64):
		return fmt.Errorf(`bytes-per-second is %v: want at least %d, such as "1MB" for 8 Mbit/s, or 0 for no limit`, c.BytesPerSecond, transfer.BytesPerSecondMin)
	}
	for _, entry := range c.Destinations {
		if err := checkDestination(entry); err != nil {
			return err
		}
	}
	return nil
}

func open(c Config) (*Target, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	base, _ := url.Parse(c.Endpoint) // Check has parsed it
	if _, err := textfile.Secret(c.SecretFile); err != nil {
		return nil, fmt.Errorf("secret-file: %w", err)
	}
	roots, err := trust.TLS(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca-file: %w", err)
	}
	c.Region, c.Requests = cmp.Or(c.Region, "us-east-1"), cmp.Or(c.Requests, requestsDefault)
	client := s3client.NewHTTP(roots, c.Requests, stallMax)
	followCAFile(client, c.CAFile)
	return &Target{Config: c, base: base, slots: make(chan struct{}, c.Requests), http: client, link: transfer.NewLink(c.Requests, c.BytesPerSecond)}, nil
}

// Client returns a client that signs with the target's access key, as its file has it now.
func (t *Target) Client() (*s3client.Client, error) {
	secret, err := textfile.Secret(t.SecretFile)
	return &s3client.Client{Endpoint: t.Endpoint, Keys: s3client.Keys{AccessKey: t.AccessKey, SecretKey: secret, Region: t.Region}, HTTP: t.http}, err
}

// Link returns what paces all content that this gateway sends to the target.
func (t *Target) Link() *transfer.Link { return t.link }

// Close closes the connections, once nothing is sent any more.
func (ts Targets) Close() {
	for _, t := range ts {
		t.http.CloseIdleConnections()
	}
}
