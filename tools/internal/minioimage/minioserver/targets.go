package minioserver

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/notify/courier"
)

// target is the variables MINIO_NOTIFY_KIND_KEY_ID of one kind and ID.
type target struct {
	*translation
	prefix, suffix string
	config         courier.Config
}

func (t *target) peek(key string) string { return t.variables[t.prefix+key+t.suffix] }
func (t *target) take(key string) string { return t.variables.take(t.prefix + key + t.suffix) }

// secretFile returns the path of a secret, or "" for an empty one.
func (t *target) secretFile(secret string) string {
	if secret == "" {
		return ""
	}
	return t.holdSecret("notify-"+t.config.Name+".secret", secret)
}

// readTargets leaves the variables of other kinds of targets, which stop the start.
func (t *translation) readTargets() error {
	var configs []courier.Config
	for _, kind := range []string{courier.KindWebhook, courier.KindKafka, courier.KindNATS, courier.KindRedis} {
		prefix := "MINIO_NOTIFY_" + strings.ToUpper(kind) + "_"
		for _, variable := range t.variables.sorted() {
			suffix, ok := strings.CutPrefix(variable, prefix+"ENABLE")
			if !ok || !isOn(t.variables[variable]) {
				continue
			}
			if kind == courier.KindNATS && !isOn(t.variables[prefix+"JETSTREAM"+suffix]) { // Ashlar needs a stream's acknowledgement
				continue
			}
			id := cmp.Or(strings.TrimPrefix(suffix, "_"), "_")
			name := strings.ReplaceAll(strings.ToLower(id), "_", "-")
			badID := notify.CheckName(name) != nil || slices.ContainsFunc(configs, func(c courier.Config) bool { return c.Name == name })
			one := &target{translation: t, prefix: prefix, suffix: suffix, config: courier.Config{Name: name, Kind: kind, Unencrypted: true}}
			if kind == courier.KindRedis && !badID && !one.validRedis() {
				return fmt.Errorf("%s: a Redis target needs an ADDRESS of the form HOST:PORT, a KEY, and the FORMAT namespace or access", variable)
			}
			if badID {
				return fmt.Errorf("%s: give each target an ID of its own, of up to 64 letters, digits and underscores", variable)
			}
			one.read()
			if one.config.Address == "" {
				return fmt.Errorf("%s is on, but no variable has that target's address", variable)
			}
			configs = append(configs, one.config)
		}
	}
	if len(configs) > 0 {
		t.Gateway["notify"] = configs
	}
	return nil
}

func (t *target) read() {
	c := &t.config
	for _, key := range []string{"ENABLE", "COMMENT", "QUEUE_DIR", "QUEUE_LIMIT", "JETSTREAM"} { // events are always queued
		t.take(key)
	}
	switch c.Kind {
	case courier.KindWebhook:
		c.Address, c.TokenFile = t.take("ENDPOINT"), t.secretFile(strings.TrimPrefix(t.take("AUTH_TOKEN"), "Bearer "))
	case courier.KindKafka:
		c.Address, c.Topic, c.TLS = t.take("BROKERS"), t.take("TOPIC"), isOn(t.take("TLS"))
		if isOn(t.take("SASL")) {
			c.User, c.PasswordFile = t.take("SASL_USERNAME"), t.secretFile(t.take("SASL_PASSWORD"))
			c.SASL = cmp.Or(map[string]string{"sha256": "scram-sha-256", "sha512": "scram-sha-512"}[t.take("SASL_MECHANISM")], "plain")
		}
	case courier.KindNATS:
		c.Address, c.Topic, c.TLS, c.CAFile = t.take("ADDRESS"), t.take("SUBJECT"), isOn(t.take("TLS")), t.take("CERT_AUTHORITY")
		if c.User = t.take("USERNAME"); c.User != "" {
			c.PasswordFile = t.secretFile(t.take("PASSWORD"))
		} else {
			c.TokenFile = t.secretFile(t.take("TOKEN"))
		}
	case courier.KindRedis:
		*c = t.redisConfig(t.take)
		if c.PasswordFile = t.secretFile(t.take("PASSWORD")); c.PasswordFile != "" {
			c.User = t.take("USER")
		}
	}
}

// redisConfig leaves out the credentials, whose file does not exist yet.
func (t *target) redisConfig(value func(key string) string) courier.Config {
	c := t.config
	c.Address, c.Topic, c.Format = value("ADDRESS"), value("KEY"), strings.ToLower(cmp.Or(value("FORMAT"), "namespace"))
	return c
}

// validRedis reports whether the gateway will accept the target. It does not connect.
func (t *target) validRedis() bool {
	opened, err := courier.Open(t.redisConfig(t.peek))
	if err != nil {
		return false
	}
	opened.Close()
	return true
}
