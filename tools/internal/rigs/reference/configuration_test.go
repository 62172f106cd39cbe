//go:build integration

package reference

import (
	"reflect"
	"strings"
	"testing"
)

func TestDescriptionsMustMatchTheKeys(t *testing.T) {
	type config struct {
		Name  string `toml:"name"`
		Vault *struct {
			CacheBytes int64 `toml:"cache-bytes,omitempty"`
		} `toml:"vault"`
	}
	const (
		top   = "[[table]]\nkeys = [{name = 'name'}]\n"
		vault = "[[table]]\nname = 'vault'\nkeys = [{name = 'cache-bytes', default = '8', meaning = 'the cache'}]\n"
	)
	for descriptions, want := range map[string]string{
		top + vault:       "| `cache-bytes` | 8 | size | the cache |",
		top:               "vault.cache-bytes needs a description",
		top + top + vault: "name is not a key, or is described twice",
	} {
		var out strings.Builder
		if err := writeKeys(&out, []byte(descriptions), reflect.TypeFor[config]()); err != nil {
			out.WriteString(err.Error())
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%sgives\n%s\nwant %q", descriptions, &out, want)
		}
	}
}
