package alerter

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	netmail "net/mail"
	"os"
	"regexp"
	"strings"

	"github.com/wneessen/go-mail"

	"ashlar/placement/alert"
)

// mailSessionsMax is what Microsoft 365 allows for one mailbox.
const mailSessionsMax = 3

// passwordRejectedByMicrosoft has the status codes with which Microsoft 365 rejects a login.
var passwordRejectedByMicrosoft = regexp.MustCompile(`\b5\.7\.(139|30)\b`)

// inMailSession calls send when one of the sessions is free. If another session times out meanwhile, it gives
// up, so that a server that hangs costs one timeout and not one for every few recipients.
func (a *Alerter) inMailSession(ctx context.Context, send func() error) error {
	timeouts := a.mailTimeouts.Load()
	select {
	case a.mailSessions <- struct{}{}:
		defer func() { <-a.mailSessions }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if a.mailTimeouts.Load() != timeouts {
		return errNoResponse
	}
	err := send()
	if errors.Is(err, errNoResponse) {
		a.mailTimeouts.Add(1)
	}
	return err
}

// sendMail closes its connection when ctx ends, which the caller must ensure.
func (d destination) sendMail(ctx context.Context, m message) error {
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(msg.From(d.sender()), msg.To(d.target)); err != nil {
		return err
	}
	msg.Subject(m.title)
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no out-of-office replies
	msg.SetBodyString(mail.TypeTextPlain, m.body())
	client, err := d.mailClient(ctx)
	if err != nil {
		return err
	}
	if err := client.DialWithContext(ctx); err != nil {
		return err
	}
	defer client.Close() // its error does not undo a delivery
	return client.Send(msg)
}

// sender defaults to the account, because providers reject other addresses, or else to the recipient.
func (d destination) sender() string {
	fallback := d.target
	if _, err := netmail.ParseAddress(d.settings[alert.MailUser]); err == nil {
		fallback = d.settings[alert.MailUser]
	}
	return cmp.Or(d.settings[alert.MailFrom], fallback)
}

// helloName completes a short host name with the sender's domain, because many servers reject one without a dot.
func (d destination) helloName() string {
	name, _ := os.Hostname() // there is a default
	name = cmp.Or(name, "ashlar")
	from, err := netmail.ParseAddress(d.sender())
	if err != nil || strings.Contains(name, ".") {
		return name
	}
	return name + "." + from.Address[strings.LastIndexByte(from.Address, '@')+1:]
}

func (d destination) mailClient(ctx context.Context) (*mail.Client, error) {
	host, port, security := d.settings.Server()
	config := d.tlsConfig()
	config.ServerName = host
	// The library applies a context only to the dial, and leaves the connection open after a failed login.
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		if security == alert.ImplicitTLS {
			return tls.Client(conn, config), nil
		}
		return conn, nil
	}
	options := []mail.Option{mail.WithPort(port), mail.WithTimeout(sendTimeout), mail.WithDialContextFunc(dial),
		mail.WithTLSConfig(config), mail.WithHELO(d.helloName()), mail.WithoutNoop(), mail.WithoutRset()}
	if security != alert.StartTLS {
		options = append(options, mail.WithTLSPolicy(mail.NoTLS)) // the default requires STARTTLS
	}
	if user := d.settings[alert.MailUser]; user != "" {
		options = append(options, mail.WithUsername(user), mail.WithPassword(d.settings[alert.MailPassword]),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin))
	}
	return mail.NewClient(host, options...)
}
