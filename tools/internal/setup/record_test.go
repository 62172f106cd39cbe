package setup

import (
	"strings"
	"testing"

	"ashlar"
)

func TestAdviceForAnotherOption(t *testing.T) {
	for says, o := range map[string]Options{
		"`ashlar settings set large 8+4`":                             {Code: ashlar.Code{K: 8, M: 4}},
		"`ashlar disk claim`":                                         {Disks: []string{"other.disk"}},
		"--cluster, which setup cannot change: the name is permanent": {Cluster: "other"},
		"--name, which setup cannot change: the name is permanent":    {Name: "other"},
		"prints a token for further servers":                          {Servers: 5},
		"edit gateway.toml":                                           {RootAccessKey: "other"},
	} {
		r := Installer{Machine: &Machine{}, Options: o, Record: &Record{}}
		if err := r.checkSameOptions(); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q, got %v", says, err)
		}
	}
}
