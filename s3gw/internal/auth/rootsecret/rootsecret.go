// Package rootsecret keeps a gateway's root secret current, and tells the placement quorum about
// the gateway's secrets without revealing them.
//
// The root secret is read again every second and on SIGHUP, which also reloads the keyring at
// once. The report has digests of the keyring and the root key, which the quorum compares
// between gateways, and the validity of the HTTPS certificate. Only s3gw.Main uses the package.
package rootsecret

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/placement/health"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/keyring"
)

const (
	readEvery = time.Second
	// A root secret may be a password. Its digest is slow to compute, and too short to identify it.
	digestRounds = 20_000
	digestBytes  = 4
)

// Config is what a Watcher looks after.
type Config struct {
	Keyring *keyring.Live
	// Accounts were made with Root. ReadRoot returns the root key as its file has it now.
	Accounts *iam.Static
	Root     iam.KeyConfig
	ReadRoot func() (iam.KeyConfig, error)
	// ReadRecovery, if set, returns the secret that seals the keys on the data disks instead of the root secret.
	ReadRecovery func() (string, error)
	// HTTPS has a GetCertificate, or is nil.
	HTTPS *tls.Config
	Log   *slog.Logger
}

// Watcher is safe for concurrent use.
type Watcher struct {
	cfg    Config
	report atomic.Pointer[health.GatewayReport]
	// Only Run uses the rest.
	digest, problem string
	changing        secrets // what the last read found
	sealing         keyring.Secret
}

type secrets struct {
	root    string
	sealing keyring.Secret
}

// New returns a Watcher whose report is complete.
func New(ctx context.Context, cfg Config) (*Watcher, error) {
	w := &Watcher{cfg: cfg, digest: digest(cfg.Root)}
	sealing, err := w.readSealing(cfg.Root)
	if err != nil {
		return nil, err
	}
	w.sealing, w.changing = sealing, secrets{cfg.Root.SecretKey, sealing}
	cfg.Keyring.SetSecret(ctx, sealing)
	w.publish()
	return w, nil
}

// readSealing returns the secret that seals the keys on the data disks.
func (w *Watcher) readSealing(root iam.KeyConfig) (keyring.Secret, error) {
	if w.cfg.ReadRecovery == nil {
		return keyring.Secret{Value: root.SecretKey, RootAccessKey: root.AccessKey}, nil
	}
	secret, err := w.cfg.ReadRecovery()
	return keyring.Secret{Value: secret}, err
}

func digest(root iam.KeyConfig) string {
	sum, err := pbkdf2.Key(sha256.New, root.SecretKey, []byte("ashlar root key digest 1 "+root.AccessKey), digestRounds, sha256.Size)
	if err != nil {
		panic(err) // only for lengths that these are not
	}
	return hex.EncodeToString(sum[:digestBytes])
}

// Run follows the files until ctx ends. A value on reload has them read at once.
func (w *Watcher) Run(ctx context.Context, reload <-chan os.Signal) {
	for tick := time.Tick(readEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			w.readRoot(ctx, false)
		case <-reload:
			w.readRoot(ctx, true)
			if err := w.cfg.Keyring.Reload(); err != nil {
				w.cfg.Log.Error("the keyring was not reloaded", "code", health.SecretFileProblem, "error", err)
			}
		}
		w.publish()
	}
}

// readRoot accepts a new secret only after two reads with the same result, because the file may be half
// written. A reload that was asked for does not wait.
func (w *Watcher) readRoot(ctx context.Context, hurry bool) {
	root, err := w.cfg.ReadRoot()
	sealing, sealingErr := w.readSealing(root)
	read := secrets{root.SecretKey, sealing}
	steady := read == w.changing
	w.changing = read
	if !steady && !hurry {
		return
	}
	if err != nil {
		if w.problem == "" {
			w.cfg.Log.Error("the root secret was not reloaded", "code", health.SecretFileProblem, "error", err)
		}
		w.problem = "root-secret-file cannot be loaded (see its log), so it keeps the previous secret"
		return
	}
	w.problem = ""
	if sealingErr != nil {
		w.problem = "recovery-secret-file cannot be loaded, so it keeps the previous secret"
	} else if sealing != w.sealing {
		w.sealing = sealing
		w.cfg.Keyring.SetSecret(ctx, sealing)
	}
	if root != w.cfg.Root {
		w.cfg.Accounts.SetSecret(root)
		w.cfg.Root, w.digest = root, digest(root)
		w.cfg.Log.Info("the root secret was reloaded")
	}
}

func (w *Watcher) publish() {
	r := &health.GatewayReport{RootKey: w.digest, Problem: w.problem}
	if w.cfg.HTTPS != nil {
		if c, err := w.cfg.HTTPS.GetCertificate(nil); err == nil && c.Leaf != nil {
			r.HTTPS = health.Term{From: c.Leaf.NotBefore, Until: c.Leaf.NotAfter}
		}
	}
	w.report.Store(r)
}

// Report does not block.
func (w *Watcher) Report() health.GatewayReport {
	r, own := w.cfg.Keyring.Report(), w.report.Load()
	r.RootKey, r.HTTPS, r.Problem = own.RootKey, own.HTTPS, cmp.Or(r.Problem, own.Problem)
	return r
}

// Expiry is the metric of the HTTPS certificate.
func (w *Watcher) Expiry() prometheus.Collector {
	return prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "ashlar_https_certificate_end_timestamp_seconds", Help: "Expiry time of the gateway's certificate for S3 clients."},
		func() float64 { return float64(w.Report().HTTPS.Until.Unix()) })
}
