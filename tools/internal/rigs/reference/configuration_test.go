//go:build integration

package reference

import (
	"reflect"
	"strings"
	"testing"

	"ashlar/tools/internal/config/configkeys"
)

func TestDescriptionsMustMatchTheKeys(t *testing.T) {
	type config struct {
		Name  string `toml:"name"`
		Vault *struct {
			CacheBytes int64 `toml:"cache-bytes,omitempty"`
		} `toml:"vault"`
	}
	top := configkeys.Table{Keys: []configkeys.Row{{Name: "name"}}}
	vault := configkeys.Table{Name: "vault", Keys: []configkeys.Row{{Name: "cache-bytes", Default: "8", Meaning: "the cache"}}}
	for want, tables := range map[string][]configkeys.Table{
		"| `cache-bytes` | 8 | size | the cache |": {top, vault},
		"vault.cache-bytes needs a description":    {top},
		"name is not a key, or is described twice": {top, top, vault},
	} {
		var out strings.Builder
		if err := writeKeys(&out, tables, reflect.TypeFor[config]()); err != nil {
			out.WriteString(err.Error())
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%v gives\n%s\nwant %q", tables, &out, want)
		}
	}
}
