package minioiam

// MinIO's export does not show its identity providers, so the import asks its admin API.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"ashlar/s3gw/minioapi"
	"ashlar/tools/signed"
)

// Providers are the enabled identity providers of a MinIO.
type Providers struct{ LDAP, OpenID []Provider }

// Provider has MinIO's settings by their names, such as server_addr. MinIO leaves secrets out.
type Provider struct {
	Name     string
	Settings map[string]string
}

const (
	adminCallMax  = 30 * time.Second
	adminBytesMax = 1 << 20
)

// AskProviders needs a key with the permission admin:ConfigUpdate, such as the root key.
func AskProviders(ctx context.Context, source signed.Client) (*Providers, error) {
	var providers Providers
	var ldapErr, openIDErr error
	var both sync.WaitGroup // each response takes MinIO a slow key derivation
	both.Go(func() {
		if !lacksLDAP(ctx, source) {
			providers.LDAP, ldapErr = askProviders(ctx, source, "ldap")
		}
	})
	both.Go(func() { providers.OpenID, openIDErr = askProviders(ctx, source, "openid") })
	both.Wait()
	if err := cmp.Or(ldapErr, openIDErr); err != nil {
		return nil, err
	}
	return &providers, nil
}

func askProviders(ctx context.Context, source signed.Client, kind string) (providers []Provider, err error) {
	body, err := askAdmin(ctx, source, "idp-config/"+kind)
	if err != nil {
		return nil, err
	}
	var listed []struct {
		Name    string
		Enabled bool
	}
	if err := decodeAdmin(body, source.SecretKey, &listed); err != nil {
		return nil, err
	}
	for _, l := range listed {
		if !l.Enabled {
			continue
		}
		var config struct{ Info []struct{ Key, Value string } }
		if body, err = askAdmin(ctx, source, "idp-config/"+kind+"/"+l.Name); err == nil {
			err = decodeAdmin(body, source.SecretKey, &config)
		}
		if err != nil {
			return nil, err
		}
		p := Provider{Name: l.Name, Settings: map[string]string{}}
		for _, setting := range config.Info {
			p.Settings[setting.Key] = setting.Value
		}
		providers = append(providers, p)
	}
	return providers, nil
}

// lacksLDAP reports whether MinIO's status shows that it uses no directory. Unlike the list of
// providers, the status is unencrypted, and so costs neither side a key derivation.
func lacksLDAP(ctx context.Context, source signed.Client) bool {
	var info struct {
		Services struct{ LDAP *struct{ Status string } }
	}
	body, err := askAdmin(ctx, source, "info")
	return err == nil && json.Unmarshal(body, &info) == nil && info.Services.LDAP != nil && info.Services.LDAP.Status == ""
}

var errNotMinIO = errors.New("its response is not that of MinIO")

// askAdmin returns the body of a response.
func askAdmin(ctx context.Context, source signed.Client, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, adminCallMax)
	defer cancel()
	resp, err := source.Open(ctx, signed.Call{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/" + path})
	if err != nil {
		return nil, errors.New("it does not respond") // the same in each run, so that it can be acknowledged
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("it responds with status %d", resp.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, adminBytesMax))
	if err != nil {
		return nil, errNotMinIO
	}
	return body, nil
}

func decodeAdmin(body []byte, secret string, into any) error {
	key, err := minioapi.KeyOf(secret, body)
	if err != nil {
		return errNotMinIO
	}
	if text, err := key.Open(body); err != nil || json.Unmarshal(text, into) != nil {
		return errNotMinIO
	}
	return nil
}
