package s3gw

import (
	"fmt"
	"net/http"

	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// getInventory responds with the configuration that the query names, or with all of them.
func getInventory(c *call) error {
	a, err := c.freshAccess()
	if err != nil {
		return err
	}
	list, err := inventory.Of(a.Access)
	if err != nil {
		return err
	}
	if !c.query.Has("id") {
		return c.listInventory(list)
	}
	v := list.Find(c.query.Value("id"))
	if v == nil {
		return s3.E(s3.NoSuchConfiguration, "")
	}
	return c.result("InventoryConfiguration", func(w *s3.Writer) {
		w.Inventory(v)
	})
}

func (c *call) listInventory(list inventory.Configurations) error {
	if token := c.query.Value("continuation-token"); token != "" {
		return invalidArgument("continuation-token", token, "All inventory configurations are on the first page: leave the token out.")
	}
	return c.result("ListInventoryConfigurationsResult", func(w *s3.Writer) {
		for _, v := range list {
			w.Open("InventoryConfiguration")
			w.Inventory(v)
			w.Close("InventoryConfiguration")
		}
		w.Bool("IsTruncated", false)
	})
}

func putInventory(c *call) error {
	v, err := parsed(c, s3.ParseInventory)
	if err != nil {
		return err
	}
	if err := c.checkInventory(v); err != nil {
		return err
	}
	return c.replaceInventory(v)
}

// checkInventory leaves the destination's policy to the delivery: it may come later.
func (c *call) checkInventory(v *s3.Inventory) error {
	if id := c.query.Value("id"); id != v.ID {
		return s3.E(s3.IDMismatch, fmt.Sprintf("The id of the request is %.80q, that of the document %q: make them the same.", id, v.ID))
	}
	if err := inventory.CheckFields(v.Fields); err != nil {
		return err
	}
	source, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if _, err := c.s.deliveries.InventoryTarget(c.ctx, source.Owner, v); err != nil {
		return err
	}
	if v.Encryption != "" && !store.Seals(c.s.keys, v.Encryption) {
		return store.ErrNoSuchEncryptionKey
	}
	return c.checkKeyRegion(v.KeyID)
}

func deleteInventory(c *call) error { return c.replaceInventory(nil) }

func (c *call) replaceInventory(v *s3.Inventory) error {
	err := c.subscribe(inventory.Reader, func(a store.Access) ([]byte, error) {
		list, err := inventory.Of(a)
		if err != nil {
			return nil, err
		}
		return list.Replace(c.query.Value("id"), v)
	})
	if err == nil {
		err = c.confirmExport(auditexport.Inventory(c.query.Value("id"), v))
	}
	if err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
