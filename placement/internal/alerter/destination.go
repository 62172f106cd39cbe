package alerter

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/alert"
)

const (
	sendTimeout = 20 * time.Second
	// stopGrace lets a delivery finish when the member stops, because an interrupted one is repeated.
	stopGrace     = 2 * time.Second
	errorBytesMax = 300
)

// destination is one recipient or URL. Its id and name have no secret.
type destination struct {
	id, name string
	kind     string // the key of its setting
	target   string
	settings alert.Settings
}

// destinations has one for each recipient, because a mail server may reject only some. The ping comes last.
func destinations(s alert.Settings) (all []destination) {
	add := func(kind, name, target string) {
		id := fmt.Sprintf("%s %.4x", kind, sha256.Sum256([]byte(target)))
		if !slices.ContainsFunc(all, func(d destination) bool { return d.id == id }) {
			all = append(all, destination{id, plain(name, titleBytesMax), kind, target, s})
		}
	}
	recipients, _ := mail.ParseAddressList(s[alert.MailTo]) // it was checked, or is not set
	for _, to := range recipients {
		add(alert.MailTo, "mail to "+to.Address, to.String())
	}
	for _, kind := range [][2]string{{alert.Webhook, "webhook at "}, {alert.Ntfy, "ntfy topic at "}, {alert.Ping, "ping of "}} {
		if u, err := url.Parse(s[kind[0]]); err == nil && u.Host != "" {
			add(kind[0], kind[1]+u.Hostname(), s[kind[0]])
		}
	}
	return all
}

var errNoResponse = fmt.Errorf("no response within %v", sendTimeout)

// send returns an error that may be shown to anybody.
func (a *Alerter) send(ctx context.Context, d destination, m message) error {
	if d.kind == alert.MailTo {
		return a.inMailSession(ctx, func() error { return a.sendNow(ctx, d, m) })
	}
	return a.sendNow(ctx, d, m)
}

// durationMax is how long send can take, if each recipient gets a message and d comes last.
func (d destination) durationMax() time.Duration {
	if d.kind != alert.MailTo {
		return sendTimeout
	}
	recipients, _ := mail.ParseAddressList(d.settings[alert.MailTo]) // it was checked
	waves := (len(recipients) + mailSessionsMax - 1) / mailSessionsMax
	return time.Duration(waves) * sendTimeout
}

func (a *Alerter) sendNow(parent context.Context, d destination, m message) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), sendTimeout)
	defer cancel()
	defer context.AfterFunc(parent, func() {
		_ = ashlar.Sleep(ctx, stopGrace) // it ends with the delivery
		cancel()
	})()
	if d.kind == alert.MailTo {
		err = d.sendMail(ctx, m)
	} else {
		err = d.sendRequest(ctx, a.cfg.Transport, m)
	}
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return errNoResponse
	}
	text := plain(d.withoutSecrets(err.Error()), errorBytesMax)
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted {
		text += "; name its CA with ashlar alert set --ca-file"
	}
	if passwordRejectedByMicrosoft.MatchString(text) {
		text += `; if Microsoft 365 accepts no password, use --mail-server YOUR-DOMAIN.mail.protection.outlook.com:25 --mail-user ""`
	}
	return errors.New(text)
}

// withoutSecrets is for a server that repeats what it was sent.
func (d destination) withoutSecrets(text string) string {
	var secrets []string
	if password := d.settings[alert.MailPassword]; password != "" && d.kind == alert.MailTo {
		encoded := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
		secrets = []string{encoded("\x00" + d.settings[alert.MailUser] + "\x00" + password), encoded(password), password}
	}
	if u, err := url.Parse(d.target); err == nil && d.kind != alert.MailTo && u.RequestURI() != "/" {
		secrets = []string{u.RequestURI()}
		if discordPath.MatchString(u.Path) { // the query that was sent differs
			secrets = append(secrets, u.EscapedPath())
		}
	}
	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, "…")
	}
	return text
}

// tlsConfig trusts the operator's CA besides those of the system.
func (d destination) tlsConfig() *tls.Config {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(d.settings[alert.CA]))
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
}
