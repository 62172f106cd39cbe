//go:build integration && minio

package courier

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"ashlar/internal/freeport"
	"ashlar/internal/subprocess"
	"ashlar/s3gw/notify"
)

// TestRealRedis sends with TLS and a password to a server that rejects commands, and restarts.
func TestRealRedis(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	owner := httptest.NewTLSServer(nil) // of a certificate for the loopback address
	owner.Close()
	key, err := x509.MarshalPKCS8PrivateKey(owner.TLS.Certificates[0].PrivateKey)
	check(nil, err)
	certFile := file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: owner.Certificate().Raw})))
	keyFile := file(t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	var ports [2]int
	for i := range ports {
		ports[i], err = freeport.Take()
		check(nil, err)
	}
	var admin redis.Conn
	start := func() (stop func()) {
		server := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--tls-port", fmt.Sprint(ports[1]), "--save", "",
			"--tls-cert-file", certFile, "--tls-key-file", keyFile, "--tls-auth-clients", "no", "--requirepass", "secret")
		process, err := subprocess.Start(server, subprocess.Options{})
		check(nil, err)
		until(t, bounded(t), func(context.Context) (err error) {
			admin, err = redis.Dial("tcp", freeport.Address(ports[0]), redis.DialPassword("secret"))
			return err
		})
		return func() { admin.Close(); process.Stop(os.Kill) }
	}
	stop := start()
	defer func() { stop() }()

	passwordFile := file(t, "wrong")
	r := opened(t, Config{Name: "r", Kind: KindRedis, Address: freeport.Address(ports[1]), Topic: "k", Format: formatAccess, CAFile: certFile, PasswordFile: passwordFile})
	send := func(ctx context.Context) error { return r.Send(ctx, event("1"), []byte(`{"Records":[{}]}`)) }
	fails := func(want string) {
		t.Helper()
		if err := send(bounded(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v; want %s", err, want)
		}
	}
	arrives := func() {
		t.Helper()
		check(admin.Do("DEL", "k"))
		until(t, bounded(t), send)
		if n, err := redis.Int(admin.Do("LLEN", "k")); n == 0 {
			t.Fatal("the list is empty", err)
		}
	}
	fails("WRONGPASS")
	check(nil, os.WriteFile(passwordFile, []byte("secret"), 0o600))
	arrives()
	check(admin.Do("SET", "k", "a string"))
	fails("WRONGTYPE")
	test := func(ctx context.Context) error { return r.Send(ctx, &notify.Event{Name: notify.Test}, nil) }
	if err := test(bounded(t)); err == nil || !strings.Contains(err.Error(), "WRONGTYPE") {
		t.Errorf("the test event: %v", err)
	}
	check(admin.Do("ACL", "SETUSER", "default", "-llen"))
	until(t, bounded(t), test)
	check(admin.Do("ACL", "SETUSER", "default", "+llen"))
	check(admin.Do("CONFIG", "SET", "maxmemory", "1"))
	fails("OOM")
	check(admin.Do("CONFIG", "SET", "maxmemory", "0"))
	arrives()
	stop()
	fails("")
	stop = start()
	arrives()
}
