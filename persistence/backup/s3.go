package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// bucket is a target on an S3-compatible server. The endpoint and credentials come from the standard AWS
// environment variables.
type bucket struct {
	*minio.Client
	name, prefix string
}

// readEnvFile returns the variables in a [Location.EnvFile].
func readEnvFile(file string) map[string]string {
	variables := make(map[string]string)
	text, _ := smallfile.Read(file) // the file is optional
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		variables[name] = value
	}
	return variables
}

// openS3 returns the target for BUCKET/PREFIX.
func openS3(place string, defaults map[string]string) (target, error) {
	getenv := func(name, alias string) string {
		return cmp.Or(os.Getenv(name), os.Getenv(alias), defaults[name], defaults[alias])
	}
	stored := &credentials.Static{AccessKeyID: defaults["AWS_ACCESS_KEY_ID"],
		SecretAccessKey: defaults["AWS_SECRET_ACCESS_KEY"], SessionToken: defaults["AWS_SESSION_TOKEN"], SignerType: credentials.SignatureV4}
	name, prefix, _ := strings.Cut(place, "/")
	endpoint := cmp.Or(getenv("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, entropy.Errorf(entropy.CodeInvalid, "invalid AWS_ENDPOINT_URL %q", endpoint).WithHint("use https://HOST")
	}
	if name == "" {
		return nil, entropy.Errorf(entropy.CodeInvalid, "s3://%s has no bucket name", place).WithHint("use s3://BUCKET/PREFIX")
	}
	transport, err := minio.DefaultTransport(u.Scheme == "https") // for its default timeouts
	if err != nil {
		return nil, err
	}
	if file := cmp.Or(os.Getenv("AWS_CA_BUNDLE"), defaults["AWS_CA_BUNDLE"]); file != "" {
		pem, err := smallfile.Read(file)
		roots := x509.NewCertPool()
		if err != nil || !roots.AppendCertsFromPEM(pem) {
			return nil, entropy.Errorf(entropy.CodeInvalid, "AWS_CA_BUNDLE points to %s, which contains no certificate", file)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	lookup := minio.BucketLookupAuto
	if u.Host != "s3.amazonaws.com" {
		lookup = minio.BucketLookupPath // most other servers lack virtual-hosted bucket names
	}
	c, err := minio.New(u.Host, &minio.Options{Secure: u.Scheme == "https", Transport: transport, BucketLookup: lookup,
		Region: getenv("AWS_REGION", "AWS_DEFAULT_REGION"), // without one, the library asks the server
		Creds:  credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, stored})})
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "s3://%s: %v", place, err)
	}
	return &bucket{c, name, strings.Trim(prefix, "/")}, nil
}

func (b *bucket) key(name string) string { return strings.TrimPrefix(b.prefix+"/"+name, "/") }

func (b *bucket) put(ctx context.Context, name string, content []byte) error {
	_, err := b.PutObject(ctx, b.name, b.key(name), bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{ContentType: "application/octet-stream"})
	return b.fault(err)
}

func (b *bucket) get(ctx context.Context, name string) ([]byte, error) {
	o, err := b.GetObject(ctx, b.name, b.key(name), minio.GetObjectOptions{})
	if err != nil {
		return nil, b.fault(err)
	}
	defer o.Close() //nolint:errcheck // it was only read
	content, err := io.ReadAll(o)
	return content, b.fault(err)
}

func (b *bucket) list(ctx context.Context, folder string) (listing, error) {
	files := listing{}
	for o := range b.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.key(folder) + "/", Recursive: true}) {
		if o.Err != nil {
			return nil, b.fault(o.Err)
		}
		files[strings.TrimPrefix(strings.TrimPrefix(o.Key, b.prefix), "/")] = fmt.Sprint(o.Size, " ", o.LastModified.UnixNano(), " ", o.ETag)
	}
	return files, nil
}

func (b *bucket) remove(ctx context.Context, name string) error {
	if err := b.fault(b.RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{})); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// settle does nothing, because a successful S3 write is already durable.
func (b *bucket) settle(context.Context) error { return nil }

func (b *bucket) fault(err error) error {
	if err == nil {
		return nil
	}
	switch r := minio.ToErrorResponse(err); r.Code {
	case minio.NoSuchKey:
		return fs.ErrNotExist
	case minio.NoSuchBucket:
		return entropy.Errorf(entropy.CodeNotFound, "bucket %s not found at %s", b.name, b.EndpointURL()).
			WithHint("create the bucket first, or set AWS_ENDPOINT_URL to the right server")
	case minio.AccessDenied, "InvalidAccessKeyId", "SignatureDoesNotMatch":
		return entropy.Errorf(entropy.CodeForbidden, "%s rejected the credentials for bucket %s: %s", b.EndpointURL(), b.name, r.Message).
			WithHint("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	return entropy.Errorf(entropy.CodeUnavailable, "the bucket %s at %s: %v", b.name, b.EndpointURL(), err).
		WithHint("check that the server is running and has free space")
}
