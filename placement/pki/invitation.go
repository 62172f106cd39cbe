package pki

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
)

// Invitation is what a placement member keeps of a token with which entire servers join. Unlike
// an offered token, it gives the certificates of all roles, and to several servers.
type Invitation struct {
	Until time.Time `json:"until"`
	// Servers may join. They become placement members until the quorum has Members.
	Servers int `json:"servers"`
	Members int `json:"members"`
	// Plan is shown to whoever has the token. Secrets, made by Token.Seal, go to those who join:
	// the member cannot read them.
	Plan    []byte   `json:"plan"`
	Secrets []byte   `json:"secrets"`
	Joined  []Server `json:"joined,omitempty"`
}

// Server is one that used an invitation.
type Server struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Left is the number of servers that may still join.
func (i *Invitation) Left() int { return i.Servers - len(i.Joined) }

const invitationsDir = "invitations"

func invitationFile(dir string, key [sha256.Size]byte) string {
	return filepath.Join(dir, invitationsDir, hex.EncodeToString(key[:]))
}

// Save stores the invitation under the key of its token, for the member whose identity is in
// dir. One that is used up is removed.
func (i *Invitation) Save(dir string, key [sha256.Size]byte) error {
	if i.Left() <= 0 {
		return ashlar.RemoveFile(invitationFile(dir, key))
	}
	text, err := json.Marshal(i)
	if err != nil {
		return err
	}
	if err := ashlar.MakeDir(filepath.Join(dir, invitationsDir), 0o700); err != nil {
		return err
	}
	return ashlar.WriteFile(invitationFile(dir, key), text, 0o600)
}

// Invited returns the invitation of a token. One that is unknown, used up or expired is of kind
// Denied.
func Invited(dir string, key [sha256.Size]byte, now time.Time) (*Invitation, error) {
	text, err := os.ReadFile(invitationFile(dir, key))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, ashlar.E("pki: token", "", ashlar.Internal, err)
	}
	i := &Invitation{}
	if json.Unmarshal(text, i) != nil || !now.Before(i.Until) || i.Left() <= 0 {
		return nil, ashlar.E("pki: token", "", ashlar.Denied, errors.New("the token is unknown, used or expired: `ashlar setup` on a placement member prints a new one"))
	}
	return i, nil
}

// ForgetInvitations removes those that have expired, with their secrets.
func ForgetInvitations(dir string, now time.Time) error {
	return forget(dir, invitationsDir, now, Invited)
}

func (t Token) cipher() (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, t.Secret[:], t.Authority[:], "ashlar invitation secrets", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal encrypts secrets for those who have the token.
func (t Token) Seal(secrets []byte) ([]byte, error) {
	aead, err := t.cipher()
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, secrets, nil), nil
}

// Open is the inverse of Seal.
func (t Token) Open(sealed []byte) ([]byte, error) {
	aead, err := t.cipher()
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, nil, sealed, nil)
}
