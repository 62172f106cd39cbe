package s3

import "time"

// SetKey signs later requests with another access key, on the same connection.
func (c *Client) SetKey(accessKey, secretKey string) {
	c.c.sign = newSigner(accessKey, secretKey, c.c.sign.region)
}

// IAM sends an action of the IAM API, with its escaped parameters, and returns the response's body.
func (c *Client) IAM(action, parameters string) ([]byte, error) {
	s3 := c.c.sign
	defer func() { c.c.sign = s3 }()
	c.SetKey(s3.accessKey, s3.secretKey)
	c.c.sign.service = "iam"
	form := []byte("Version=2010-05-08&Action=" + action + "&" + parameters)
	a, err := c.c.send(&request{method: "POST", path: "/", raw: form, bytes: int64(len(form))}, time.Now())
	if err != nil {
		return nil, err
	}
	return c.c.finish(a, listBytesMax)
}
