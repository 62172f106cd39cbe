package courier

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/notify"
)

func TestRedisCommands(t *testing.T) {
	const message = `{"Key":"photos/a/b","Records":[{"n":1}]}`
	for _, c := range []struct{ format, name, audit, want string }{
		{formatAccess, notify.Put, "", `RPUSH [k [{"Event":[{"n":1}],"EventTime":"2001-09-09T01:46:40.000Z"}]]`},
		{formatAccess, notify.Delete, "", `RPUSH [k [{"Event":[{"n":1}],"EventTime":"2001-09-09T01:46:40.000Z"}]]`},
		{formatAccess, notify.Test, "", "LLEN [k]"},
		{formatNamespace, notify.Test, "", "HLEN [k]"},
		{formatAccess, "", "{}", "RPUSH [k " + message + "]"},
		{formatNamespace, notify.Put, "", `HSET [k photos/a/b {"Records":[{"n":1}]}]`},
		{formatNamespace, notify.MarkerCreated, "", `HSET [k photos/a/b {"Records":[{"n":1}]}]`},
		{formatNamespace, notify.Delete, "", "HDEL [k photos/a/b]"},
		{formatNamespace, notify.Expired, "", "HDEL [k photos/a/b]"},
		{formatNamespace, "", "{}", "HSET [k 7 " + message + "]"},
	} {
		e := event("7")
		e.Name, e.AuditRecords = c.name, c.audit
		name, args, err := (&redisTarget{key: "k", format: c.format}).command(e, []byte(message))
		if got := fmt.Sprintf("%s %s", name, args); err != nil || got != c.want {
			t.Errorf("%s, %s: %s, %v", c.format, c.name, got, err)
		}
	}
}

func TestInvalidRedisSettings(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"needs address":       func(c *Config) { c.Address = "redis://redis.test" },
		"HOST:PORT":           func(c *Config) { c.Address = "redis://redis.test:6379" },
		"the Redis key":       func(c *Config) { c.Topic = "" },
		"want access":         func(c *Config) { c.Format = "" },
		"needs password-file": func(c *Config) { c.User = "app" },
		"no tokens":           func(c *Config) { c.TokenFile = file(t, "secret") },
		"unencrypted":         func(c *Config) { c.PasswordFile = file(t, "secret") },
	} {
		c := Config{Name: "r", Kind: KindRedis, Address: "redis.test:6379", Topic: "k", Format: formatAccess}
		change(&c)
		if _, err := Open(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}

func TestASilentRedisTimesOut(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, passwordFile := range []string{"", file(t, "secret")} {
		r := opened(t, Config{Name: "r", Kind: KindRedis, Address: ln.Addr().String(), Topic: "k", Format: formatAccess, PasswordFile: passwordFile})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if err := r.Send(ctx, event("1"), []byte("{}")); err == nil {
			t.Error("the event counts as stored without a response")
		}
		cancel()
	}
}
