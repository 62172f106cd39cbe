package pki

import (
	"encoding/hex"
	"net"
	"strings"
	"testing"
	"time"

	"ashlar/placement/wire"
)

func TestDerivedAuthority(t *testing.T) {
	derive := func(secret, salt string) *Authority {
		a, err := DeriveAuthority("main", secret, salt)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	if key, _ := derive("secret", "salt").key.Bytes(); hex.EncodeToString(key) != "340245e29766ec1c293bf4201328ef03b0e4c147667fab75491aa170ce951351" {
		t.Errorf("the key is %x: releases would not trust each other", key)
	}
	open := func(secret, salt string) *wire.Identity {
		return identity(t, files(t, derive(secret, salt), wire.RoleStorage, time.Now(), Life), "")
	}
	server, client := open("secret", "salt"), open("secret", "salt")
	addr, name := serve(t, server), server.Self().Name+".test:1"
	for _, c := range []struct {
		id         *wire.Identity
		name, want string
	}{
		{client, name, ""},
		{client, addr, ""},
		{client, "another.test:1", "DNS record is stale"},
		{open("other", "salt"), name, "not from this cluster's CA"},
		{open("secret", "other"), name, "not from this cluster's CA"},
	} {
		raw, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.id.Client(t.Context(), raw, c.name, wire.RoleStorage)
		raw.Close()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
