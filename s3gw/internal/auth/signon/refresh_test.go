package signon_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

type redeemer = func(http.ResponseWriter)

// otherGateway runs a turn of the job in a gateway that assumes that it has the job's lease.
func (i *issuer) otherGateway() error {
	backend := store.New(metatest.NewModel(), nil, func() *topology.Map { return i.cluster }, store.Options{})
	defer backend.Close()
	_, err := i.service.Workers(backend.Jobs())[0].Round(i.t.Context())
	return err
}

// duringRefresh runs a check, and calls meanwhile while the provider has its request.
func (i *issuer) duringRefresh(redeemed bool, meanwhile func()) {
	arrived, proceed, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	i.with(func() {
		i.intercept = func(w http.ResponseWriter, redeem redeemer) {
			held := httptest.NewRecorder()
			if redeemed {
				redeem(held)
			}
			close(arrived)
			<-proceed
			if !redeemed {
				redeem(held)
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(held.Code)
			_, _ = held.Body.WriteTo(w)
		}
	})
	go func() {
		defer close(done)
		i.pass(checkEvery)
	}()
	defer func() { close(proceed); <-done }()
	<-arrived
	meanwhile()
}

// failedRefresh runs a check that gets a status, or for 0 a broken connection. It returns a
// function that delivers the request to the provider.
func (i *issuer) failedRefresh(status int) (deliver func()) {
	request := make(chan redeemer, 1)
	i.with(func() {
		i.intercept = func(w http.ResponseWriter, redeem redeemer) {
			request <- redeem
			if status == 0 {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(status)
		}
	})
	if i.pass(checkEvery) == nil {
		i.t.Error("the check did not fail")
	}
	return func() { (<-request)(httptest.NewRecorder()) }
}

func TestUnknownResultRemovesNobody(t *testing.T) {
	type fault struct {
		happen func(*issuer)
		// losesToken: a provider that rotates then has no token that the gateways know.
		losesToken bool
	}
	faults := map[string]fault{
		"request arrives after its repetition": {func(i *issuer) {
			deliver := i.failedRefresh(http.StatusGatewayTimeout)
			i.pass(time.Minute)
			deliver()
		}, true},
	}
	for _, status := range []int{0, 200, 500, 502, 503, 504} {
		faults[fmt.Sprint("request lost, ", status)] = fault{func(i *issuer) { i.failedRefresh(status) }, false}
		faults[fmt.Sprint("response lost, ", status)] = fault{func(i *issuer) { i.failedRefresh(status)() }, true}
	}
	for _, redeemed := range []bool{false, true} {
		for name, f := range map[string]fault{
			"second gateway": {func(i *issuer) { _ = i.otherGateway() }, false},
			"sign-in":        {func(i *issuer) { must(i.signIn()) }, false},
			"gateway stops": {func(i *issuer) { // until its claim has expired
				i.with(func() { i.time = i.time.Add(time.Minute) })
				_ = i.otherGateway()
			}, true},
		} {
			faults[fmt.Sprint(name, ", redeemed ", redeemed)] = fault{func(i *issuer) { i.duringRefresh(redeemed, func() { f.happen(i) }) }, f.losesToken}
		}
	}
	for name, f := range faults {
		for _, rotates := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", rotates ", rotates), func(t *testing.T) {
				p := standard
				p.rotates = rotates
				i := newStandard(t, p)
				key := i.newKey()
				i.checks(1)
				f.happen(i)
				i.checks(7)
				if rotates && f.losesToken {
					i.is("Unconfirmed", key)
					i.want(i.stored(), "must sign in again")
					must(i.signIn())
				}
				i.is("Active", key)

				i.with(func() { i.failure = new(invalidGrant("User disabled")) })
				i.checks(1)
				i.is("Removed", key)
			})
		}
	}
}

func TestRemovalAfterAFailedCheck(t *testing.T) {
	for name, failures := range map[string][2]response{
		"wrong secret":  {{401, "invalid_client", ""}, invalidGrant("User disabled")},
		"rate limit":    {{429, "", ""}, invalidGrant("User disabled")},
		"lost response": {{504, "", ""}, invalidGrant("User disabled")},
	} {
		t.Run(name, func(t *testing.T) {
			i := newStandard(t, standard)
			key := i.newKey()
			for _, failure := range failures {
				i.with(func() { i.failure = &failure })
				i.pass(checkEvery)
			}
			i.is("Removed", key)
		})
	}
}

func TestFailedSignInKeepsTheNewToken(t *testing.T) {
	i := newProduct(t, "Dex")
	key := i.newKey()
	i.with(func() { i.token["email_verified"] = false })
	if _, err := i.signIn(); err == nil {
		t.Fatal("the sign-in did not fail")
	}
	i.checks(7)
	i.is("Active", key)
}
