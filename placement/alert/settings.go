// Package alert has the settings and the status of alerts, as commands and placement members exchange them.
//
// The settings belong to the cluster: the quorum stores them, so they need no file and no restart.
// Flags and environment variables have the names of their keys. The package sends nothing and knows
// no health status; see placement/internal/alerter for that.
package alert

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/mail"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The keys of Settings. docs/tasks/alerts.md explains them.
const (
	MailTo       = "mail-to"
	MailFrom     = "mail-from"
	MailServer   = "mail-server"
	MailTLS      = "mail-tls"
	MailUser     = "mail-user"
	MailPassword = "mail-password"
	Webhook      = "webhook"
	Ntfy         = "ntfy"
	Ping         = "ping"
	CA           = "ca"
	Delay        = "delay"
)

// The values of MailTLS.
const (
	StartTLS    = "starttls"
	ImplicitTLS = "tls"
	NoTLS       = "none"
)

const (
	// The default delay is that of out-after: the manual asks for a maintenance if work takes longer.
	delayDefault, delayMin, delayMax = 10 * time.Minute, 10 * time.Second, 24 * time.Hour

	recipientsMax = 8
	valueBytesMax = 64 << 10
)

// DeliveryMax is how long a member can take to send one message to all destinations.
const DeliveryMax = time.Minute

// Settings has values by key. The password and the URLs are secrets, and no error repeats them.
type Settings map[string]string

var checks = map[string]func(string) error{
	MailTo: checkRecipients, MailFrom: checkSender, MailServer: checkServer, MailTLS: checkTLS,
	MailUser: checkLine, MailPassword: checkLine,
	Webhook: checkURL, Ntfy: checkURL, Ping: checkURL, CA: checkCA, Delay: checkDelay,
}

// Keys returns all keys, sorted.
func Keys() []string { return slices.Sorted(maps.Keys(checks)) }

// HasSecret reports whether there is a password or a URL.
func (s Settings) HasSecret() bool {
	return cmp.Or(s[MailPassword], s[Webhook], s[Ntfy], s[Ping]) != ""
}

// CheckValues checks each value by itself. An error begins with the key.
func (s Settings) CheckValues() error {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		switch check, value := checks[key], s[key]; {
		case check == nil:
			return fmt.Errorf("%q is not a setting of alerts", key)
		case len(value) > valueBytesMax:
			return fmt.Errorf("%s: want at most %d bytes", key, valueBytesMax)
		case value != "":
			if err := check(value); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
	}
	return nil
}

// With returns a copy with the changes, or why that would not work. An empty value removes its key.
func (s Settings) With(changes Settings) (Settings, error) {
	if err := changes.CheckValues(); err != nil {
		return nil, err
	}
	next := Settings{}
	maps.Copy(next, s)
	if server, changed := changes[MailServer]; changed && server != s[MailServer] {
		delete(next, MailPassword) // it is for one server only
		if server == "" {
			delete(next, MailUser)
		}
	}
	if user, changed := changes[MailUser]; changed && user == "" {
		delete(next, MailPassword)
	}
	maps.Copy(next, changes)
	maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
	switch host, _, security := next.Server(); {
	case next[MailTo] != "" && next[MailServer] == "":
		return nil, errors.New("mail-to needs mail-server, such as smtp.example.org:587")
	case next[MailServer] != "" && next[MailTo] == "" && s[MailServer] == "":
		return nil, errors.New("mail-server needs mail-to")
	case (next[MailUser] == "") != (next[MailPassword] == ""):
		return nil, errors.New("mail-user and mail-password need each other, and another mail-server needs the password again")
	case next[MailPassword] != "" && security == NoTLS && !isLocal(host):
		return nil, errors.New("mail-password is not sent unencrypted: set mail-tls to starttls or tls")
	}
	return next, nil
}

// Server returns the mail server and its MailTLS, with their defaults.
func (s Settings) Server() (host string, port int, security string) {
	host, port = splitServer(s[MailServer])
	switch security = s[MailTLS]; {
	case security != "":
	case port == 465:
		security = ImplicitTLS
	case isLocal(host):
		security = NoTLS
	default:
		security = StartTLS
	}
	return host, cmp.Or(port, map[string]int{NoTLS: 25, ImplicitTLS: 465, StartTLS: 587}[security]), security
}

// Delay returns how long a server may be offline without a message. The other waits derive from it.
func (s Settings) Delay() time.Duration {
	d, _ := time.ParseDuration(s[Delay]) // it was checked, or is not set
	return cmp.Or(d, delayDefault)
}

func isLocal(host string) bool { return host == "localhost" || host == "127.0.0.1" || host == "::1" }

// splitServer returns the port 0 if there is none, and -1 if it is invalid.
func splitServer(text string) (host string, port int) {
	host, digits, err := net.SplitHostPort(text)
	if err != nil {
		return text, 0
	}
	if port, err = strconv.Atoi(digits); err != nil || port < 1 || port > 65535 {
		return host, -1
	}
	return host, port
}

func checkServer(text string) error {
	host, port := splitServer(text)
	if port < 0 || host == "" || net.ParseIP(host) == nil && strings.ContainsAny(host, ":/@[] \t\r\n") {
		return errors.New("want HOST or HOST:PORT, such as smtp.example.org:587")
	}
	return nil
}

func checkRecipients(text string) error {
	if all, err := mail.ParseAddressList(text); err != nil || len(all) == 0 || len(all) > recipientsMax {
		return fmt.Errorf("want up to %d addresses such as ops@example.org, separated by commas", recipientsMax)
	}
	return checkLine(text)
}

func checkSender(text string) error {
	if _, err := mail.ParseAddress(text); err != nil {
		return errors.New("want one address, such as ashlar@example.org")
	}
	return checkLine(text)
}

func checkTLS(text string) error {
	if text != StartTLS && text != ImplicitTLS && text != NoTLS {
		return errors.New("want starttls, tls or none")
	}
	return nil
}

func checkLine(text string) error {
	if strings.ContainsAny(text, "\r\n\x00") {
		return errors.New("want one line")
	}
	return nil
}

func checkURL(text string) error {
	if u, err := url.Parse(text); err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" {
		return errors.New("want a URL that begins with https:// or http://")
	}
	return nil
}

func checkCA(text string) error {
	if !x509.NewCertPool().AppendCertsFromPEM([]byte(text)) {
		return errors.New("want certificates in PEM")
	}
	return nil
}

func checkDelay(text string) error {
	if d, err := time.ParseDuration(text); err != nil || d < delayMin || d > delayMax {
		return errors.New("want a duration from 10s to 24h")
	}
	return nil
}
