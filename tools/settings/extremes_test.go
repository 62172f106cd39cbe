package settings

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"ashlar"
)

// numericKeys lists the keys of a table, at any depth, that hold a number, duration or
// erasure code. The name of an entry of a map is "*".
func numericKeys(t reflect.Type, path string, into map[string]bool) {
	t = element(t)
	switch zero := reflect.Zero(t); {
	case zero.CanInt(), zero.CanUint(), zero.CanFloat(), t == reflect.TypeFor[ashlar.Code](), t == reflect.TypeFor[time.Time]():
		into[path] = true
	case t.Kind() == reflect.Map:
		numericKeys(t.Elem(), path+".*", into)
	case t.Kind() == reflect.Slice:
		numericKeys(t.Elem(), path, into)
	}
	for key, value := range fields(t) {
		numericKeys(value, path+"."+key, into)
	}
}

// valueAt prints the value of a key as a file would have it.
func valueAt(v reflect.Value, path []string) string {
	switch {
	case v.Kind() == reflect.Pointer:
		return valueAt(v.Elem(), path)
	case v.Kind() == reflect.Slice:
		return valueAt(v.Index(0), path)
	case v.Kind() == reflect.Map:
		return valueAt(v.MapIndex(v.MapKeys()[0]), path[1:])
	case len(path) > 0:
		for f, value := range v.Fields() {
			if key, _, _ := strings.Cut(f.Tag.Get("toml"), ","); key == path[0] {
				return valueAt(value, path[1:])
			}
		}
	case isDuration(v.Type()):
		return "'" + time.Duration(v.Int()).String() + "'"
	case v.Kind() == reflect.Struct:
		return fmt.Sprintf("'%v'", v)
	}
	return fmt.Sprint(v)
}

// Every number and duration of the configuration is kept exactly, or rejected by name.
func TestExtremeValues(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	const maxInt64, longest = "9223372036854775807", "'2562047h47m16.854775807s'"
	type ends struct{ kept, rejected []string }
	upTo := func(low, high string, beyond ...string) ends {
		return ends{[]string{low, high}, append(beyond, "-1", "9223372036854775808", "1.5")}
	}
	duration := func(low, high string, beyond ...string) ends {
		return ends{[]string{low, high}, append(beyond, "'-1s'", "-1", "'2562048h'", "'106752d'")}
	}
	count, anyDuration := upTo("1", maxInt64), duration("'1ns'", longest)
	code := ends{[]string{"'1+0'", "'8+4'"}, []string{"'0+1'", "'257+1'", "'" + maxInt64 + "+1'", "'1+" + maxInt64 + "'"}}
	rate := ends{[]string{"0", "0.001", "1e+300"}, []string{"-1", "nan", "inf", "1e999"}}
	table := map[string]ends{
		"daemon.writers":                upTo("0", "1", "4294967297"),
		"daemon.buffer-bytes":           count,
		"daemon.metadata-cache-bytes":   count,
		"daemon.scrub-bytes-per-second": count,
		"daemon.trash-grace":            anyDuration,
		"daemon.missing-after":          anyDuration,
		"daemon.missing-period":         anyDuration,
		"daemon.scrub-period":           anyDuration,
		"daemon.orphan-grace":           duration("'24h0m0s'", longest, "'1s'"),
		"daemon.orphan-confirm":         duration("'24h0m0s'", longest, "'1s'"),

		"placement.new-cluster.large":           code,
		"placement.new-cluster.small":           code,
		"placement.new-cluster.small-max-bytes": upTo("1", "4294967295", "4294967297"),
		"placement.new-cluster.stripe-bytes":    upTo("4096", "4294967295", "4095", "4294971392"),
		"placement.new-cluster.groups":          upTo("1", "65536", "3", "4294967296"),
		"placement.new-cluster.shards":          upTo("1", "4096", "4097", "4294967297"),
		"placement.new-cluster.bucket-shards":   upTo("1", "16", "65", "257"),
		"placement.new-cluster.expect-hosts":    count,
		"placement.new-cluster.expect-disks":    count,
		"placement.new-cluster.down-after":      duration("'1ns'", "'10m0s'", longest),
		"placement.new-cluster.out-after":       duration("'3s'", longest, "'1s'"),

		"gateway.shutdown-delay":               anyDuration,
		"gateway.shutdown-grace":               anyDuration,
		"gateway.lifecycle-day":                duration("'1ns'", "'366006h0m0s'", "'366007h'"),
		"gateway.partition-bytes":              upTo("65536", maxInt64, "65535"),
		"gateway.notify-queue-max":             count,
		"gateway.replication.requests":         upTo("1", "64", "4294967297"),
		"gateway.replication.bytes-per-second": {[]string{"0", "64000", "1e+18"}, []string{"-1", "63999", "nan", "inf", "1e300"}},

		"gateway.sign-on.check-every":   duration("'1s'", "'10m0s'", "'1ms'", longest),
		"gateway.sign-on.revoke-within": duration("'3s'", longest, "'2s'"),
		"gateway.sign-on.key-lifetime":  duration("'1h0m0s'", longest, "'59m'"),
	}
	for _, of := range []string{"user", "bucket", "users.*", "buckets.*"} {
		table["gateway.rates."+of+".requests-per-second"], table["gateway.rates."+of+".bytes-per-second"] = rate, rate
	}
	const off = "tls-mode = 'off'\n"
	files := map[string]string{
		"daemon":    off + host,
		"placement": off + "name = 'p1'\ndir = '/nonexistent/p1'\ncluster = 'c'\npeers.p1 = 'http://127.0.0.1:1'\nrpc.p1 = '127.0.0.1:2'\n",
		"gateway":   off + "default-encryption = 'none'\nlisten = '127.0.0.1:1'\nplacement = ['p:1']\n",
	}
	target := "[[replication]]\nname = 'r'\nendpoint = 'http://127.0.0.1:1'\naccess-key = 'key'\nsecret-file = '" + write(t, "secret", "a secret") + "'\n"
	const provider = "ldap = {urls = ['ldap://127.0.0.1:1'], user-base = 'dc=test', policies = {'cn=g' = ['p']}}\nsign-on."
	for _, s := range services {
		keys := map[string]bool{}
		numericKeys(s.config, s.name, keys)
		for key := range keys {
			e, ok := table[key]
			delete(table, key)
			if !ok {
				t.Errorf("the table lacks %s", key)
			}
			path := strings.Split(key, ".")[1:]
			line := strings.NewReplacer("*", "anonymous", "replication.", target, "sign-on.", provider).Replace(strings.Join(path, "."))
			for _, v := range e.kept {
				file, cfg := write(t, s.name+".toml", files[s.name]+line+" = "+v), reflect.New(s.config)
				if _, _, err := Check(file); err != nil {
					t.Errorf("%s = %s: %v", key, v, err)
				} else if _, err := Read(file, cfg.Interface()); err != nil || valueAt(cfg, path) != v {
					t.Errorf("%s = %s is read as %s, %v", key, v, valueAt(cfg, path), err)
				}
			}
			for _, v := range e.rejected {
				file := write(t, s.name+".toml", files[s.name]+line+" = "+v)
				if _, _, err := Check(file); err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), file, ""), path[len(path)-1]) {
					t.Errorf("%s = %s is not rejected by name: %v", key, v, err)
				}
			}
		}
	}
	for key := range table {
		t.Errorf("there is no key %s", key)
	}
}
