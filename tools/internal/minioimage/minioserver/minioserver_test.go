package minioserver

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
)

func TestRead(t *testing.T) {
	key := "HIDDEN" + strings.Repeat("A", 37) + "="
	dir := t.TempDir()
	for name, text := range map[string]string{
		"user": "from-file\r\n", "empty": "", "kms": "filed:" + key + "\n", "public.crt": "c", "private.key": "k",
		"config.env": "# a comment\r\nexport MINIO_ROOT_USER=\"in-env\"\r\nMINIO_ROOT_PASSWORD='a = password'\n", "kms.env": "MINIO_KMS_SECRET_KEY=k:HIDDEN",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(dir+"/trust/CAs", 0o700); err != nil {
		t.Fatal(err)
	}
	const hook, redis, id = "MINIO_NOTIFY_WEBHOOK_", " MINIO_NOTIFY_REDIS_", " MINIO_IDENTITY_OPENID_"
	const console, discovery = "server /data --console-address :9001", "://id.test/a/.well-known/openid-configuration"
	const client, redirect = id + "CLIENT_ID=app", " MINIO_BROWSER_REDIRECT_URL=https://c.test/"
	const provider = id + "CONFIG_URL=https" + discovery + client
	const keyed, noRedis = redis + "ENABLE=on" + redis + "KEY=k", "error|a Redis target needs"
	// want lists parts of the settings or the error. One that begins with ! must be absent.
	for _, c := range []struct{ args, environ, want string }{
		{"server /data", "", "Paths:[/data] User: Password: |answers:minio|listen::9000|cors-origins:[http* *]|!console|Notes:[]"},
		{"minio --quiet server -address=:80 /data/ --console-address :81 --anonymous", "", "Paths:[/data]|listen::80|console::81|console-unencrypted:true|Notes:[]"},
		{"server /d{1...2}/x{09...10} /e", "", "[/d1/x09 /d1/x10 /d2/x09 /d2/x10 /e]"},
		{"server /data --json --sftp address=:22", "MINIO_COMPRESSION_ENABLE=on MINIO_BUCKET=HIDDEN MINIO_EMPTY= MINIO_SERVICE_HOST=h MINIO_PORT_9000_TCP=x MINIO_UPDATE=off",
			"no effect: --json, --sftp, MINIO_BUCKET, MINIO_COMPRESSION_ENABLE. "},
		{"server", "MINIO_VOLUMES=/mnt/{1...2} MINIO_CONSOLE_ADDRESS=:9090 MINIO_SERVER_URL=https://s3.example.com", "[/mnt/1 /mnt/2]|console::9090|console-s3-url:https://s3.example.com"},
		{"", "MINIO_API_PORT_NUMBER=7000 MINIO_DEFAULT_BUCKETS=one,two:download;three:none", "Paths:[]|listen::7000|console::9001|{Name:one Access:private Implied:true} {Name:two Access:download Implied:false} {Name:three Access:private Implied:false}"},
		{"server /data --console-address :9001", "MINIO_BROWSER=off", "!console"},
		{"server /data -S DIR --console-address :9001", "", "tls-listen::9000|listen:127.0.0.1:7290|tls-key-file:DIR/private.key|!unencrypted"},
		{"server /data -S DIR/none", "", "error|remove --certs-dir"},
		{"server /data -S DIR/trust", "", "served unencrypted"},
		{"server /data", "MINIO_REGION_NAME=eu MINIO_DOMAIN=a.test,b.test MINIO_API_CORS_ALLOW_ORIGIN=https://a.test", "region:eu|domains:[a.test b.test]|cors-origins:[https://a.test]|Notes:[]"},
		{"server /data", "MINIO_DOMAIN=minio:9000,http://a.test,10.0.0.1,::1,*.a.test,.,b.test", `domains:[b.test]|"minio:9000" in MINIO_DOMAIN has no effect`},
		{"server /data --console-address :9001", "MINIO_SERVER_URL=minio:9000", "!console-s3-url|MINIO_SERVER_URL has no effect"},
		{"server /data", "MINIO_ROOT_USER=a/b+c:d MINIO_ROOT_PASSWORD=12345678", "User:a/b+c:d "},
		{"server /data", "MINIO_ACCESS_KEY=old MINIO_SECRET_KEY=old-secret", "User:old Password:old-secret"},
		{"server /data", "MINIO_ACCESS_KEY=old MINIO_ROOT_USER=new MINIO_ROOT_USER_FILE=DIR/user MINIO_ROOT_PASSWORD=12345678", "User:from-file Password:12345678"},
		{"server /data", "MINIO_ROOT_USER=lost MINIO_CONFIG_ENV_FILE=DIR/config.env", "User:in-env Password:a = password"},
		{"server /data", "MINIO_ROOT_USER_FILE=access_key MINIO_KMS_SECRET_KEY_FILE=kms_master_key MINIO_CONFIG_ENV_FILE=config.env", "User: |Notes:[]"},
		{"server /data", hook + "ENABLE_MY_HOOK=on " + hook + "ENDPOINT_MY_HOOK=http://app/ " + hook + "AUTH_TOKEN_MY_HOOK=token " + hook + "QUEUE_DIR_MY_HOOK=/q " + hook + "ENABLE_B=off " + hook + "ENDPOINT_B=x",
			"[{Name:my-hook Kind:webhook Address:http://app/|TokenFile:memory:notify-my-hook.secret|notify-my-hook.secret:token|Notes:[]"},
		{"server /data", "MINIO_NOTIFY_KAFKA_ENABLE=on MINIO_NOTIFY_KAFKA_BROKERS=k:9092 MINIO_NOTIFY_KAFKA_TOPIC=t MINIO_NOTIFY_KAFKA_BATCH_SIZE=9 MINIO_NOTIFY_KAFKA_TLS_SKIP_VERIFY=off",
			"Name:- Kind:kafka Address:k:9092 Topic:t|no effect: MINIO_NOTIFY_KAFKA_BATCH_SIZE"},
		{"server /data", "MINIO_NOTIFY_NATS_ENABLE=on", "error|remove MINIO_NOTIFY_NATS_ENABLE,"},
		{"server /data", "MINIO_NOTIFY_AMQP_ENABLE_A=on MINIO_NOTIFY_AMQP_URL_A=amqp://u:HIDDEN@h", "error|remove MINIO_NOTIFY_AMQP_ENABLE_A, MINIO_NOTIFY_AMQP_URL_A,"},
		{"server /data", "MINIO_NOTIFY_AMQP_URL=amqp://h MINIO_NOTIFY_MQTT_ENABLE=off MINIO_NOTIFY_MQTT_TOPIC=t", "no effect: MINIO_NOTIFY_AMQP_URL. "},
		{"server /data", hook + "ENABLE=on " + hook + "ENDPOINT=https://app/ " + hook + "CLIENT_CERT=/c", "error|remove MINIO_NOTIFY_WEBHOOK_CLIENT_CERT,"},
		{"server /data", hook + "ENABLE=yes-please " + hook + "ENDPOINT=https://app/", "error|remove MINIO_NOTIFY_WEBHOOK_ENABLE,"},
		{"server /data", "MINIO_AUDIT_WEBHOOK_ENABLE_A=on MINIO_AUDIT_WEBHOOK_ENDPOINT_A=http://h/HIDDEN", "error|MINIO_AUDIT_WEBHOOK_ENDPOINT_A"},
		{"server /data", "MINIO_AUDIT_LOGGER_HTTP_ENDPOINT=http://h/", "error|audit log"},
		{"server /data", "MINIO_AUDIT_KAFKA_ENABLE=off MINIO_AUDIT_KAFKA_TOPIC=t MINIO_AUDIT_SERVICE_HOST=h MINIO_KMS_PORT=tcp://h:1 MINIO_API_ROOT_ACCESS=on", "Notes:[]"},
		{"server /data", "MINIO_LAMBDA_WEBHOOK_ENABLE_F=on MINIO_WORM=on MINIO_INTERFACE=eth1 MINIO_CONFIG=/c.yaml MINIO_STS_DURATION=1h MINIO_BROWSER_HSTS_SECONDS=9",
			"error|MINIO_LAMBDA_WEBHOOK_ENABLE_F|MINIO_WORM|MINIO_INTERFACE|MINIO_CONFIG,|MINIO_STS_DURATION|MINIO_BROWSER_HSTS_SECONDS"},
		{"server /data", "MINIO_WORM=off MINIO_BROWSER_SESSION_DURATION=365d MINIO_STS_DURATION=24h MINIO_SCANNER_SPEED=slow MINIO_PROMETHEUS_AUTH_TYPE=public MINIO_STORAGE_CLASS_OPTIMIZE=capacity",
			"MINIO_SCANNER_SPEED"},
		{"server /d{1...4}", "MINIO_STORAGE_CLASS_STANDARD=EC:2 MINIO_STORAGE_CLASS_RRS=EC:1 MINIO_VOLUMES=/d{1...4}", "Parity:2 ParityFrom:MINIO_STORAGE_CLASS_STANDARD|Notes:[]"},
		{"server /data", "MINIO_STORAGE_CLASS_STANDARD=2", "error|want EC:0"},
		{"server /data", "MINIO_VOLUMES=/d{1...4}", "error|different paths"},
		{"server /data", "MINIO_BROWSER=disable", "error|on or off"},
		{"server /data --interface eth1", "", "error|--address"},
		{"server /data", redis + "ENABLE_A=on" + redis + "ADDRESS_A=r:6379" + redis + "KEY_A=k" + redis + "USER_A=u" + redis + "PASSWORD_A=p",
			"Name:a Kind:redis Address:r:6379 Topic:k Format:namespace|User:u PasswordFile:memory:notify-a.secret|Notes:[]"},
		{"server /data", hook + "ENABLE=on " + hook + "ENDPOINT=http://app/" + redis + "ENABLE=on" + redis + "ADDRESS=r:6379" + redis + "KEY=k",
			"error|an ID of its own"},
		{"server /data", keyed + redis + "ADDRESS=redis", noRedis},
		{"server /data", keyed + redis + "ADDRESS=redis://redis", noRedis},
		{"server /data", keyed + redis + "ADDRESS=redis:6379/0", noRedis},
		{"server /data", keyed + redis + "ADDRESS=redis://:HIDDEN@redis:6379", noRedis},
		{"server /data", keyed + redis + "ADDRESS=r:6379" + redis + "FORMAT=json" + redis + "PASSWORD=HIDDEN", noRedis},
		{"server /data", keyed + redis + "ADDRESS=r:6379" + redis + "FORMAT=Access", "Format:access|Notes:[]"},
		{console, provider + redirect + id + "CLAIM_USERINFO=off", "error|CLAIM_USERINFO must be on"},
		{console, provider + redirect + id + "CLAIM_USERINFO=on", "groups-claim:policy|!no effect"},
		{console, provider + redirect + id + "CLAIM_USERINFO=off" + id + "ROLE_POLICY=readonly", "groups-claim:aud|!no effect"},
		{console, provider + redirect + id + "CLIENT_SECRET=s" + id + "SCOPES=openid,minio" + id + "DISPLAY_NAME=Staff",
			"issuer:https://id.test/a label:Staff minio-policies:true redirect-url:https://c.test/oauth_callback scopes:[openid minio]]|groups-claim:policy|" +
				"client-secret-file:memory:minio-openid.secret|minio-openid.secret:s|AssumeRoleWithWebIdentity|!unencrypted HTTP|!no effect"},
		{console, id + "CONFIG_URL_A=http" + discovery + id + "CLIENT_ID_A=app" + id + "ROLE_POLICY_A=readonly,b" + id + "REDIRECT_URI_A=http://c.test/oauth_callback",
			"groups-claim:aud|policies:map[app:[readonly b]]|oauth_callback unencrypted:true|unencrypted HTTP|All users"},
		{console, provider + id + "ENABLE=off", "!oidc|Notes:[]"},
		{"server /data", "MINIO_KMS_AUTO_ENCRYPTION=off MINIO_IDENTITY_LDAP_ENABLE=off MINIO_IDENTITY_LDAP_SERVER_ADDR=h MINIO_IDENTITY_OPENID_CLIENT_ID=", "Notes:[]"},
		{"server /data", "MINIO_KMS_SECRET_KEY=my-key:" + key, "KMSKey:{Name:my-key |Notes:[]"},
		{"server /data", "MINIO_KMS_SECRET_KEY_FILE=DIR/kms MINIO_KMS_AUTO_ENCRYPTION=on", "KMSKey:{Name:filed |SSE-S3 by default"},

		{"server /data", "MINIO_KMS_SECRET_KEY=" + key, "error|want NAME:KEY"},
		{"server /data", "MINIO_KMS_SECRET_KEY=aws/s3/first:" + key, "error|want NAME:KEY"},
		{"server /data", "MINIO_KMS_MASTER_KEY=k:HIDDEN MINIO_IDENTITY_OPENID_CLIENT_SECRET=HIDDEN", "error|remove MINIO_KMS_MASTER_KEY,|remove MINIO_IDENTITY_OPENID_CLIENT_SECRET,"},
		{"server /data", "MINIO_IDENTITY_OPENID_ENABLE=off MINIO_IDENTITY_OPENID_ENABLE_A=on MINIO_IDENTITY_OPENID_CLIENT_ID_A=x", "error|CLIENT_ID_A"},
		{console, provider, "error|set MINIO_BROWSER_REDIRECT_URL"},
		{console, provider + redirect + "minio", "error|without a path"},
		{"server /data", provider + redirect, "error|needs the console"},
		{console, provider + redirect + id + "CONFIG_URL_B=https" + discovery, "error|only one provider"},
		{console, provider + redirect + id + "VENDOR=keycloak", "error|remove MINIO_IDENTITY_OPENID_VENDOR,"},
		{console, provider + redirect + id + "ROLE_POLICY=readonly,", ":[readonly]"},
		{console, provider + redirect + id + "ROLE_POLICY=readonly" + id + "CLAIM_NAME=groups", "error|only one of"},
		{console, id + "CONFIG_URL=https://u:HIDDEN@id.test/.well-known/openid-configuration" + client + redirect, "error|the issuer's URL"},
		{"server /data", "MINIO_CONFIG_ENV_FILE=DIR/kms.env", "error|MINIO_KMS_SECRET_KEY"},
		{"server /data", "MINIO_ENABLE=false MINIO_POLICY_PLUGIN_URL=http://opa/", "error|MINIO_POLICY_PLUGIN_URL"},
		{"server /data", "MINIO_KMS_ENABLED=false MINIO_KMS_KES_KEY_PASSWORD=HIDDEN", "error|MINIO_KMS_KES_KEY_PASSWORD"},
		{"server /data", "MINIO_API_ROOT_ACCESS=F", "error|root key always works"},
		{"server /data", "MINIO_API_ROOT_ACCESS=off", "error|root key always works"},
		{"server /data", "MINIO_ROOT_PASSWORD=HIDDEN-12", "error|set both"},
		{"server /data", "MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=HIDDEN", "error|at least 8"},
		{"server /data", "MINIO_ROOT_USER_FILE=DIR/missing MINIO_ROOT_PASSWORD_FILE=DIR/missing", "error|MINIO_ROOT_USER_FILE"},
		{"server /data", "MINIO_ROOT_USER_FILE=DIR/empty", "error|is empty"},
		{"server /data", "MINIO_DEFAULT_BUCKETS=one:everybody", "error|after the colon"},
		{"server /data", hook + "ENABLE=on", "error|address"},
		{"", "MINIO_SCHEME=https", "error|public.crt"},
		{"", "MINIO_DISTRIBUTED_MODE_ENABLED=yes", "error|container-cluster.md"},
		{"server http://minio{1...4}/data{1...2}", "", "error|container-cluster.md"},
		{"server /d{1...999999999}", "", "error|at most 256"},
		{"server /{1...99}/{1...99}/{1...99}", "", "error|at most 256"},
		{"server /d{1..4}", "", "error|/data{1...4}"},
		{"server /data /data", "", "error|twice"},
		{"server /data --address", "", "error|needs a value"},
		{"server /data --address 9000", "", "error|such as :9000"},
		{"server /data --console-address :9000", "", "error|both have the port"},
		{"server /data --adress :1", "", "error|no flag"},
		{"server --config x.yaml", "", "error|--config"},
		{"minio gateway nas /data", "", "error|only `server`"},
	} {
		words := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "DIR/", dir+"/")) }
		s, err := Read(words(strings.ReplaceAll(c.args, "DIR ", "DIR/ ")), words(c.environ))
		got := fmt.Sprintf("%+v", s)
		if ashlar.Is(err, ashlar.Invalid) {
			got = "error " + err.Error()
		}
		for want := range strings.SplitSeq(strings.ReplaceAll(c.want, "DIR/", dir+"/")+"|!HIDDEN", "|") {
			if want, absent := strings.CutPrefix(want, "!"); strings.Contains(got, want) == absent || err != nil && !strings.HasPrefix(c.want, "error") {
				t.Errorf("%s with %s: %q is wrong in\n%s", c.args, c.environ, want, got)
			}
		}
	}
}

func TestUntranslatedVariablesOfSafetyStopTheStart(t *testing.T) {
	for variables, stops := range map[string]bool{
		"MINIO_KMS_SECRET_KEY=k:v": true, "MINIO_STORAGE_CLASS_STANDARD=EC:2": true, "MINIO_NOTIFY_WEBHOOK_ENABLE=on": true,
		"MINIO_BUCKET=b MINIO_KMS_SECRET_KEY_FILE=kms_master_key MINIO_AUDIT_WEBHOOK_ENABLE=off MINIO_AUDIT_WEBHOOK_ENDPOINT=x": false,
	} {
		if err := RejectUntranslated(strings.Fields(variables)); ashlar.Is(err, ashlar.Invalid) != stops {
			t.Errorf("%s: %v", variables, err)
		}
	}
}

func TestIsCommand(t *testing.T) {
	for args, want := range map[string]bool{
		"server /data": true, "minio server": true, "/usr/bin/minio --version": true, "--certs-dir /c server /data": true,
		"": false, "container": false, "--help": false, "--version": false, "--json bucket create server": false, "gateway": false,
	} {
		if IsCommand(strings.Fields(args)) != want {
			t.Errorf("%q: want %v", args, want)
		}
	}
}
