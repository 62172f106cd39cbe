package s3gw

import (
	"fmt"

	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/store"
)

// siteOffers returns what the other site of a pair must have too, to serve this gateway's clients.
func (o *Options) siteOffers() (offers sitesync.Offers) {
	if keys, ok := o.Keys.(interface{ KMSKeys() []string }); ok {
		offers.KMSKeys = keys.KMSKeys()
	}
	for _, mode := range []store.EncryptionMode{store.SSES3, store.SSEKMS} {
		if store.Seals(o.Keys, mode) {
			offers.Encryptions = append(offers.Encryptions, string(mode))
		}
	}
	for _, target := range o.Targets {
		offers.NotifyTargets = append(offers.NotifyTargets, target.Name)
	}
	if !o.AnyRegion {
		offers.Region = o.Region
	}
	offers.Settings = o.providers.Tables()
	for _, issuer := range o.Issuers {
		offers.Settings = append(offers.Settings, fmt.Sprintf("oidc-issuers with %q", issuer))
	}
	if o.SignatureV2 {
		offers.Settings = append(offers.Settings, "signature-v2 = true")
	}
	if o.Answers == AnswersMinIO || o.Answers == AnswersRGW {
		offers.Settings = append(offers.Settings, fmt.Sprintf("answers = %q", o.Answers))
	}
	return offers
}
