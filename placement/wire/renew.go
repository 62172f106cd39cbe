package wire

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"ashlar"
)

// A certificate is renewed between half and two thirds of its life.
const (
	renewEvery    = time.Hour // how often it is tried
	renewTimeout  = 30 * time.Second
	renewFraction = 100             // a short-lived certificate is checked so many times in its life
	keepEvery     = time.Minute     // how often Keep checks whether there is a new certificate, or one is due
	expiredEvery  = 2 * time.Second // how often it is tried once the certificate has expired
)

// Keep renews the certificate in time, by calling renew, until ctx ends. Until that succeeds the old
// certificate stays, and the log says for how long.
func (id *Identity) Keep(ctx context.Context, renew func(context.Context) (*CertificateReply, error)) {
	if id == nil {
		return
	}
	jitter := rand.Float64() / 7 // 1/2 + 1/7 is less than two thirds
	for tried, logged := (time.Time{}), (time.Time{}); ; {
		from, until := id.Valid()
		life := until.Sub(from)
		pause, retry := min(keepEvery, life/renewFraction), min(renewEvery, life/renewFraction)
		expired := id.Expired()
		if expired { // the service is waiting, perhaps only for the members to start
			pause, retry = expiredEvery, 0
		}
		if id.now().Sub(from) >= life/2+time.Duration(jitter*float64(life)) && time.Since(tried) >= retry {
			tried = time.Now()
			if err := id.renew(ctx, renew); err != nil && ctx.Err() == nil && (!expired || time.Since(logged) >= keepEvery) {
				logged = time.Now()
				id.log.Error("the certificate could not be renewed: it is tried again", "dir", id.dir, "expires", until.UTC(), "error", err)
			}
		}
		if ashlar.Sleep(ctx, pause) != nil {
			return
		}
	}
}

func (id *Identity) renew(ctx context.Context, renew func(context.Context) (*CertificateReply, error)) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	reply, err := renew(ctx)
	if err != nil {
		return err
	}
	return id.Take(reply)
}

// Take installs a renewed certificate. The key stays the same, so that each of the files fits the
// others at every moment.
func (id *Identity) Take(reply *CertificateReply) error {
	certs, err := ParseCertificates(reply.GetCertificate())
	if err == nil {
		_, err = ParseCertificates(reply.GetAuthorities())
	}
	if key, ok := id.Certificate().PublicKey.(*ecdsa.PublicKey); err == nil && (!ok || !key.Equal(certs[0].PublicKey)) {
		err = errors.New("it is for another key")
	}
	if err != nil {
		return ashlar.E("tls", id.dir, ashlar.Corrupt, fmt.Errorf("the renewed certificate cannot be used: %w", err))
	}
	for _, file := range []struct {
		name string
		text []byte
	}{{AuthorityFile, reply.GetAuthorities()}, {CertificateFile, reply.GetCertificate()}} {
		if old, err := os.ReadFile(id.file(file.name)); err == nil && bytes.Equal(old, file.text) {
			continue
		}
		if err := ashlar.WriteFile(id.file(file.name), file.text, 0o644); err != nil {
			return ashlar.E("tls", id.dir, ashlar.Invalid, err)
		}
	}
	id.Reload()
	id.current()
	return nil
}
