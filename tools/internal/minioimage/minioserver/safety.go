package minioserver

// The variables that must not be ignored, if no translation has taken them.

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar"
)

// consoleSession is how long a sign-in to Ashlar's console lasts.
const consoleSession = 12 * time.Hour

// unsafeToIgnore lists variables by a pattern for their names after MINIO_, with what replaces them.
var unsafeToIgnore = []struct {
	names  string
	remedy string
	// asks, if set, reports whether a variable asks for more than Ashlar does anyway.
	asks func(v variables, name string) bool
}{
	{names: "KMS_AUTO_ENCRYPTION", remedy: "it needs MINIO_KMS_SECRET_KEY, and buckets encrypt with SSE-S3 anyway", asks: notOff},
	{names: "(KMS|SSE)_.*", remedy: "Ashlar encrypts all objects with a keyring of its own (keys.md), or with Vault (configuration.md)"},
	{names: "CERT_PASSWD", remedy: "store the private key without a password"},
	{names: "IDENTITY_.*", remedy: "put [ldap] or [oidc] into ASHLAR_GATEWAY_CONFIG (sign-on.md)"},
	{names: "(IAM|ETCD)_.*", remedy: "Ashlar keeps users and policies itself (identity.md)"},
	{names: "POLICY_(PLUGIN|OPA)_.*", remedy: "Ashlar evaluates only its own policies (identity.md)"},
	{names: "API_ROOT_ACCESS", remedy: "the root key always works, so give it a long random password",
		asks: func(v variables, name string) bool { return !isOn(v[name]) }},
	{names: "STS_DURATION|BROWSER_SESSION_DURATION", remedy: "a sign-in to the console lasts up to 12 hours, and roles limit their own sessions (identity.md)",
		asks: isShorterSession},
	{names: "BROWSER_(HSTS_SECONDS|CONTENT_SECURITY_POLICY)", remedy: "the console has its own policy, and a proxy in front of it can add headers", asks: notOff},
	{names: "INTERFACE", remedy: "name the interface's address in --address"},
	{names: "LAMBDA_.*", remedy: "Ashlar returns objects as they are stored, without a transformation"},
	{names: "WORM", remedy: "use buckets with object lock", asks: notOff},
	{names: "AUDIT_.*|LOG_QUERY_URL", remedy: "Ashlar keeps an audit log and access logs itself (audit.md)"},
	{names: "NOTIFY_.*", remedy: "Ashlar sends events to webhooks, Kafka, NATS with JETSTREAM and Redis, and only [[notify]] in ASHLAR_GATEWAY_CONFIG has further options (events.md)",
		asks: changesDelivery},
	{names: "STORAGE_CLASS_(STANDARD|RRS)", remedy: "set ASHLAR_CODE instead"},
	{names: "CONFIG|ARGS|ENDPOINTS", remedy: "put the paths and addresses into the command"},
}

func notOff(v variables, name string) bool { return !isOff(v[name]) }

// isShorterSession is also true for a value that it cannot read.
func isShorterSession(v variables, name string) bool {
	if days, ok := strings.CutSuffix(v[name], "d"); ok {
		n, _ := strconv.Atoi(days)
		return n < 1
	}
	d, _ := time.ParseDuration(v[name])
	return d < consoleSession
}

// tuning matches the variables of a target that change neither whether events arrive nor who can read them.
var tuning = regexp.MustCompile(`_(COMMENT|QUEUE_(DIR|LIMIT)|BATCH_(SIZE|COMMIT_TIMEOUT)|PRODUCER_COMPRESSION|PING_INTERVAL|VERSION)`)

// changesDelivery is false for a target that is not turned on, because MinIO ignores it too.
func changesDelivery(v variables, name string) bool {
	return v.isEnabled(name) && !tuning.MatchString(name) && !isOff(v[name])
}

// rejectUnsafe passes a feature that its own ENABLE variable turns off. All has the variables before the translation.
func (v variables) rejectUnsafe(all variables) error {
	var errs []error
	for _, group := range unsafeToIgnore {
		pattern := regexp.MustCompile("^MINIO_(" + group.names + ")$")
		var names []string
		for _, name := range v.left() {
			if !pattern.MatchString(name) {
				continue
			}
			if group.asks == nil || group.asks(all, name) {
				names = append(names, name)
			}
			if slices.Contains(names, name) || name == "MINIO_KMS_AUTO_ENCRYPTION" || name == "MINIO_API_ROOT_ACCESS" { // later patterns and the log skip it
				delete(v, name)
			}
		}
		if len(names) > 0 {
			errs = append(errs, fmt.Errorf("remove %s, which Ashlar does not support and must not ignore: %s", strings.Join(names, ", "), group.remedy))
		}
	}
	return errors.Join(errs...)
}

// RejectUntranslated is for a container that does not take MinIO's place, and so translates no variable. The error
// has kind Invalid, and names those that concern safety.
func RejectUntranslated(environ []string) error {
	v := variablesOf(environ)
	names := slices.DeleteFunc(v.left(), func(name string) bool {
		one := variables{name: v[name]}
		return one.rejectUnsafe(v) == nil
	})
	if len(names) == 0 {
		return nil
	}
	return ashlar.E("minio", "", ashlar.Invalid, fmt.Errorf("remove %s, or use MinIO's command (%s): "+
		"without it, MinIO's variables have no effect, and these must not be ignored", strings.Join(names, ", "), Page))
}

// readParity takes the highest parity of MinIO's storage classes.
func (t *translation) readParity() error {
	for _, name := range []string{"MINIO_STORAGE_CLASS_RRS", "MINIO_STORAGE_CLASS_STANDARD"} {
		value := t.variables.take(name)
		if value == "" {
			continue
		}
		digits, ok := strings.CutPrefix(value, "EC:")
		parity, err := strconv.ParseUint(digits, 10, 8)
		if !ok || err != nil || parity > parityMax {
			return fmt.Errorf("%s: want EC:0 to EC:%d", name, parityMax)
		}
		if uint8(parity) >= t.Parity {
			t.Parity, t.ParityFrom = uint8(parity), name
		}
	}
	return nil
}

// parityMax is half of MinIO's largest set of drives.
const parityMax = 8
