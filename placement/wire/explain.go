package wire

import (
	"fmt"
	"slices"
	"strings"
)

// Explain adds the remedy to the error of a call if certificates are the cause, because the other end
// can only close the connection or report a bad certificate. It returns other errors as they are.
func (id *Identity) Explain(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	has := func(signs ...string) bool {
		return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(text, sign) })
	}
	switch {
	case id != nil && has("remote error: tls:"):
		return fmt.Errorf("%w: it rejected the certificate in %s, and its log says why; so does `ashlar cert renew` if it is expired or revoked", err, id.dir)
	case id != nil && has("write: broken pipe"): // TLS 1.3 rejects a certificate after the client's handshake has ended
		return fmt.Errorf("%w: if this repeats, it rejects the certificate in %s, and its log says why; so does `ashlar cert renew` if it is expired or revoked", err, id.dir)
	case id == nil && has("error reading server preface", "broken pipe", "connection reset by peer", "server closed idle connection", ": EOF"):
		return fmt.Errorf("%w: it hung up at once. If the cluster demands certificates, this side needs one: see `ashlar cert join --help`", err)
	}
	return err
}
