package wire

import (
	"os"
	"regexp"
	"testing"

	"ashlar/daemon/wire/shardspb"
)

// TestEveryCallHasRoles: a call that the rules do not name would be denied to everybody as
// soon as a cluster has certificates.
func TestEveryCallHasRoles(t *testing.T) {
	for _, m := range shardspb.Shards_ServiceDesc.Methods {
		if len(ShardsRules[m.MethodName]) == 0 {
			t.Errorf("nobody may call %s", m.MethodName)
		}
	}
	for _, s := range shardspb.Shards_ServiceDesc.Streams {
		if len(ShardsRules[s.StreamName]) == 0 {
			t.Errorf("nobody may call %s", s.StreamName)
		}
	}
	calls := 0
	for _, file := range []string{"bytes.go", "count.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^\tcall[A-Z][a-z]+ +=? *"([a-z-]+)"`).FindAllStringSubmatch(string(text), -1) {
			calls++
			if len(bytesRules[m[1]]) == 0 {
				t.Errorf("nobody may call %s", m[1])
			}
		}
	}
	if calls != len(bytesRules) {
		t.Errorf("%d calls, and rules for %d", calls, len(bytesRules))
	}
}
