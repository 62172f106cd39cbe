package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509/pkix"
	"time"

	"ashlar/placement/wire"
)

// DeriveAuthority returns the CA of a cluster whose servers share a random secret, so that each
// issues its own certificates. The same arguments give the same key and subject, in every release.
// Salt separates clusters that have the same secret. The CA is marked with wire.NamedServers.
func DeriveAuthority(cluster, secret, salt string) (*Authority, error) {
	for info := "ashlar cluster CA"; ; info += "+" {
		raw, err := hkdf.Key(sha256.New, []byte(secret), []byte(salt), info, 32)
		if err != nil {
			return nil, err
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw); err == nil { // one in 2³² is out of range
			from := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
			return selfSign(key, cluster, pkix.Name{Organization: []string{wire.NamedServers}}, from, from.AddDate(100, 0, 0))
		}
	}
}
