package s3gw

import (
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/peer"
)

// TestConfigReachesTheServer: nothing that gateway.toml says is left on the way.
func TestConfigReachesTheServer(t *testing.T) {
	list := []string{"x"}
	c := Config{
		Name: "x", Region: "x", AnyRegion: true, SignatureV2: true, Domains: list, WebsiteDomains: list, PlainCustomerKeys: true, ObjectOwnership: "x", Answers: "x",
		Notify: []courier.Config{{}}, NotifyQueueMax: 1, PartitionBytes: 1 << 20, OIDCIssuers: list, Rates: &Rates{}, LifecycleDay: Duration(time.Second), TrustedProxies: make(peer.Proxies, 1),
		DefaultEncryption: "x", CompressNewBuckets: true, ConsoleMode: "x", ConsoleS3URL: "x", ShutdownGrace: new(Duration), CORSOrigins: list,
	}
	// What these name is opened or looked up first.
	elsewhere := map[string]bool{"Listen": true, "TLSListen": true, "TLSCertFile": true, "TLSKeyFile": true, "TLSDir": true, "TLSMode": true, "MetricsListen": true, "Console": true, "Placement": true,
		"RootAccessKey": true, "RootSecretFile": true, "ShutdownDelay": true, "KeyringFile": true, "TLSOwnCA": true, "TLSNames": true, "KeyringOnDisks": true, "RecoverySecretFile": true, "Vault": true, "Accounts": true, "Replication": true, "LocalHost": true, "Zone": true,
		"OIDC": true, "LDAP": true, "SignOn": true, "ConsoleUnencrypted": true}
	given := 0
	for f, v := range reflect.ValueOf(c).Fields() {
		if f.Tag.Get("toml") != "-" && !elsewhere[f.Name] && v.IsZero() {
			t.Errorf("%s is not part of this test", f.Name)
		}
		if !v.IsZero() {
			given++
		}
	}
	taken := 0
	for _, v := range reflect.ValueOf(c.options()).Fields() {
		if !v.IsZero() {
			taken++
		}
	}
	if taken != given {
		t.Errorf("of %d settings %d reach the server", given, taken)
	}
}

// TestShutdownTimes: what gateway.toml says, zero too, and defaults that the unit allows.
func TestShutdownTimes(t *testing.T) {
	none, long := Duration(0), Duration(time.Hour)
	if l := (&Config{ShutdownDelay: &none, ShutdownGrace: &long}).limits(); l.ShutdownDelay != 0 || l.ShutdownGrace != time.Hour {
		t.Errorf("%+v", l)
	}
	l := (&Config{ShutdownGrace: &none}).limits()
	if l.setDefaults(); l.ShutdownGrace > time.Millisecond {
		t.Errorf("none became %v", l.ShutdownGrace)
	}
	unit, err := os.ReadFile("../systemd/ashlar-gateway.service")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^TimeoutStopSec=(\d+)min$`).FindSubmatch(unit)
	if m == nil {
		t.Fatal("the unit has no TimeoutStopSec")
	}
	minutes, _ := strconv.Atoi(string(m[1]))
	l = (&Config{}).limits()
	if need := l.ShutdownDelay + l.ShutdownGrace + accesslog.Timeout; time.Duration(minutes)*time.Minute < need {
		t.Errorf("the unit allows %d minutes, a stop may take %v", minutes, need)
	}
}

func TestDurationsAreRefusedByName(t *testing.T) {
	for _, text := range []string{"", "5", "-5s", "soon"} {
		var d Duration
		if err := d.UnmarshalText([]byte(text)); err == nil || !strings.Contains(err.Error(), `"`+text+`"`) || !strings.Contains(err.Error(), "5m") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
