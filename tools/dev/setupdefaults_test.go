package dev

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"
)

// The files of a cluster with SetupDefaults may have only the keys of setup's templates, and those
// that make files into disks.
func TestSetupDefaultsNameOnlyTheKeysOfSetup(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Profile: Defaults().Profile, Zones: 1, Hosts: 1, Disks: 6, Members: 1, ReadCache: true, SetupDefaults: true}
	members, err := memberConfigs(&cfg, &state{Ports: map[string]int{}})
	if err != nil {
		t.Fatal(err)
	}
	for service, config := range map[string]any{
		"placement": members[0],
		"daemon":    hostConfig(&cfg, cfg.layout()[0], rpcAddrs(members), "127.0.0.1:1", "127.0.0.1:2"),
	} {
		template, err := os.ReadFile("../internal/setup/templates/" + service + ".toml")
		if err != nil {
			t.Fatal(err)
		}
		text, err := marshalSetKeys(config)
		var table map[string]any
		if err != nil || toml.Unmarshal(text, &table) != nil || table["name"] == nil {
			t.Fatalf("%s: %v\n%s", service, err, text)
		}
		cluster, _ := table["new-cluster"].(map[string]any)
		for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(table)), maps.Keys(cluster)) {
			inTemplate := regexp.MustCompile(`(?m)^(` + key + ` =|\[` + key + `\])`).Match(template)
			if !inTemplate && !slices.Contains(strings.Fields("rack assume-separate-hardware claim-blank fault-dir"), key) {
				t.Errorf("%s.toml has %s, which setup does not write", service, key)
			}
		}
	}
}
