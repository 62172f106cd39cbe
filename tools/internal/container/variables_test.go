package container

import (
	"fmt"
	"strings"
	"testing"

	"ashlar"
	"ashlar/tools/internal/setup"
)

func minioEnvironment(variables string) (environment, error) {
	o := &Container{MinIOArgs: []string{"server", "/data"}, Environ: strings.Fields("MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=a-password " + variables)}
	return o.readEnvironment()
}

func TestVariableTakesEffectOrStopsTheStart(t *testing.T) {
	provision := "ASHLAR_PROVISION_FILE=" + keyringFile(t, "# ASHLAR_APP_SECRET")
	for variables, want := range map[string]string{
		"MINIO_ROOT_USER= MINIO_ROOT_PASSWORD=":       "\n  MINIO_ROOT_USER=admin\n  MINIO_ROOT_PASSWORD=",
		"ASHLAR_ALERT_WEBHOOK_URL=x ASHLAR_KEYRING=y": "ASHLAR_ALERT_WEBHOOK_URL, ASHLAR_KEYRING: ",
		"ASHLAR_ALERT_MAIL_PORT=587":                  "no such variable",
		"ashlar_cluster_secret=x":                     "no such variable",
		"ASHLAR_APP_SECRET=x":                         "no such variable",
		"MINIO_NOTIFY_WEBHOOK_ENABLE=on MINIO_NOTIFY_WEBHOOK_ENDPOINT=http://a/ ASHLAR_GATEWAY_CONFIG=[[notify]]": "would replace",

		"ASHLAR_APP_SECRET=x " + provision: "",
		"ASHLAR_EMPTY= ASHLAR_NAME=a ASHLAR_RACK=r ASHLAR_BACKUP_REGION=eu ASHLAR_ALERT_DELAY=1m ASHLAR_ACCEPT_NO_FLUSH=true":                         "",
		"ASHLAR_SERVICE_HOST=h ASHLAR_SERVICE_PORT_HTTP=1 ASHLAR_PORT=tcp://h:1 ASHLAR_CONSOLE_PORT_9002_TCP_ADDR=h ASHLAR_CONSOLE_SERVICE_PORT=9002": "",
	} {
		if _, err := minioEnvironment(variables); (err == nil) != (want == "") || err != nil && (!ashlar.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", variables, err, want)
		}
	}
}

func TestKnownPasswordAdmitsNoForeignPage(t *testing.T) {
	const known, local = "MINIO_ROOT_PASSWORD=minioadmin ", "[http://localhost http://localhost:* https://localhost https://localhost:* http://127.0.0.1 http://127.0.0.1:* https://127.0.0.1 https://127.0.0.1:*]"
	for variables, want := range map[string]string{
		"":                                      "[http* *]",
		known:                                   local,
		known + "MINIO_API_CORS_ALLOW_ORIGIN=*": local,
		known + "MINIO_API_CORS_ALLOW_ORIGIN=https://*":                                              local,
		known + "MINIO_API_CORS_ALLOW_ORIGIN=https://a.test":                                         "[https://a.test]",
		"MINIO_ROOT_USER= MINIO_ROOT_PASSWORD= ASHLAR_ACCESS_KEY=ADMIN ASHLAR_SECRET_KEY=minioadmin": local,
	} {
		e, err := minioEnvironment(variables)
		check(t, err)
		if got := fmt.Sprint(e.minio.Gateway["cors-origins"]); got != want {
			t.Errorf("%s: %s", variables, got)
		}
	}
}

func TestParityTakesEffectOrStopsTheStart(t *testing.T) {
	const class = "MINIO_STORAGE_CLASS_STANDARD=EC:"
	for _, s := range []struct {
		variables string
		disks     int
		want      string
	}{
		{"", 1, "1+0 1+0"}, {class + "0", 1, "1+0 1+0"}, {class + "2", 1, "needs 4 disks"}, {class + "1", 4, "2+2 1+2"},
		{class + "4", 8, "4+4 1+4"}, {class + "3", 20, "8+4 1+3"}, {class + "4 ASHLAR_CODE=4+2", 8, "change ASHLAR_CODE"},
	} {
		e, err := minioEnvironment(s.variables)
		check(t, err)
		shape := setup.Shape{Servers: 1, Disks: s.disks}
		plan := setup.Plan{Servers: 1, Large: shape.Propose(), Small: shape.Small()}
		err = e.raiseParity(&plan, s.disks)
		if got := fmt.Sprint(plan.Large, plan.Small, err); !strings.Contains(got, s.want) || (err == nil) != (e.compareParity(plan.Large, plan.Small) == nil) {
			t.Errorf("%+v: %s", s, got)
		}
	}
	e, err := minioEnvironment("ASHLAR_CODE=2+2")
	check(t, err)
	if e.compareParity(ashlar.Code{K: 1}, ashlar.Code{K: 1}) == nil {
		t.Error("a store without parity starts with ASHLAR_CODE=2+2")
	}
}
