package console

import (
	"errors"
	"fmt"
	"net/http"
)

// checkTransport keeps a console without a certificate from asking for secrets over plain HTTP.
func (c *Console) checkTransport(r *http.Request) error {
	switch client := c.Proxies.Of(r); {
	case !c.BehindProxy, client.Confidential():
		return nil
	case client.Proxy.IsValid(), c.Proxies.Trust(client.Address):
		return errors.New("the proxy does not report it: open the https:// address, and have the proxy send X-Forwarded-Proto")
	default:
		return fmt.Errorf("the request came unencrypted from %s: open the proxy's https:// address, or if this is the proxy, add it to trusted-proxies", client.IP())
	}
}
