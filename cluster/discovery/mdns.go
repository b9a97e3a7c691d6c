package discovery

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/betamos/zeroconf"
)

// Only this file depends on the library for multicast DNS (RFC 6762) and DNS service discovery (RFC 6763).

// serviceType is Entropy's DNS-SD service type.
var serviceType = zeroconf.NewType("_entropy._tcp")

// Advert is a control plane's mDNS advertisement. Anyone can read or forge it, so it holds no secrets and is never
// trusted.
type Advert struct {
	Cluster string // the cluster's ID
	Host    string // the control plane's host name, for display
	Version string
	Port    uint16 // the API's port
	TLS     bool
	// Only, if set, is the only address that the API listens on. The advert is limited to its interface.
	Only net.IP
}

// Advertiser publishes an advert until it is closed.
type Advertiser struct {
	client  *zeroconf.Client
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Advertise announces the control plane by mDNS on this machine's networks. It uses a separate host name,
// entropy-CLUSTER.local, because a conflict with the machine's own responder would rename the machine.
func Advertise(ad Advert, logger *slog.Logger) (*Advertiser, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	name := label(ad.Cluster)
	service := zeroconf.NewService(serviceType, label(ad.Host)+"-"+name[max(0, len(name)-6):], ad.Port)
	service.Hostname = "entropy-" + name + ".local"
	service.Text = []string{"cluster=" + text(ad.Cluster), "version=" + text(ad.Version), "api=" + strconv.Itoa(int(ad.Port)), "tls=" + strconv.FormatBool(ad.TLS)}
	client, err := open(func() *zeroconf.Client { return zeroconf.New().Publish(service) }, ad.Only, logger)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	a := &Advertiser{client: client, stop: stop}
	a.running.Go(func() { a.follow(ctx, ad.Only) })
	return a, nil
}

// follow reloads the advert when interfaces or addresses change, which the library does not detect itself.
func (a *Advertiser) follow(ctx context.Context, only net.IP) {
	tick := time.NewTicker(interfacePollInterval)
	defer tick.Stop()
	before := addresses(only)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if now := addresses(only); !slices.Equal(now, before) {
			before = now
			a.client.Reload()
		}
	}
}

// Close withdraws the advert. It is idempotent.
func (a *Advertiser) Close() {
	a.stop()
	a.running.Wait()
	if a.client != nil {
		_ = a.client.Close() // if the withdrawal is lost, cached records expire within two minutes
		a.client = nil
	}
}

// maxAdverts limits the adverts that one search processes, because anyone on the network can forge any number.
const maxAdverts = 64

// browse sends the addresses in a cluster's adverts to the "seen" channel. An empty cluster ID matches all adverts.
// Browsing stops after maxAdverts adverts, or when the returned function is called.
func browse(cluster string, seen chan<- netip.Addr) (end func()) {
	enough := make(chan struct{})
	left := maxAdverts // used only by the library's goroutine
	found := func(e zeroconf.Event) {
		if e.Op == zeroconf.OpRemoved || left == 0 {
			return
		}
		if left--; left == 0 {
			close(enough)
		}
		if cluster != "" && !slices.Contains(e.Text, "cluster="+cluster) {
			return
		}
		for _, addr := range e.Addrs {
			select {
			case seen <- addr:
			default: // these are only hints, so dropping one is fine
			}
		}
	}
	client, err := open(func() *zeroconf.Client { return zeroconf.New().Browse(found, serviceType) }, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return func() {} // port 5353 is unavailable; queries work without it
	}
	ended, closed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(closed)
		select {
		case <-enough:
		case <-ended:
		}
		_ = client.Close()
	}()
	return func() {
		close(ended)
		<-closed
	}
}

// open opens an mDNS client on the usable interfaces. It falls back to IPv4 if IPv6 is unavailable.
func open(fresh func() *zeroconf.Client, only net.IP, logger *slog.Logger) (*zeroconf.Client, error) {
	interfaces := func() (usable []net.Interface, err error) {
		all, err := links()
		for i := range all {
			if only == nil || has(&all[i].Interface, only) {
				usable = append(usable, all[i].Interface)
			}
		}
		return usable, err
	}
	client, err := fresh().Interfaces(interfaces).InterfaceAddrs(oneOfEach).Logger(logger).Open()
	if err != nil {
		client, err = fresh().Interfaces(interfaces).InterfaceAddrs(oneOfEach).Logger(logger).Network("udp4").Open()
	}
	return client, err
}

// oneOfEach returns the interface's first IPv4, link-local IPv6 and other IPv6 address. Given several of one kind,
// the library would skip the first and use the rest.
func oneOfEach(i *net.Interface) ([]net.Addr, error) {
	addrs, err := i.Addrs()
	taken := map[[2]bool]bool{}
	return slices.DeleteFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		if !ok {
			return true
		}
		kind := [2]bool{n.IP.To4() != nil, n.IP.IsLinkLocalUnicast()}
		if kind[0] {
			kind[1] = false
		}
		again := taken[kind]
		taken[kind] = true
		return again
	}), err
}

// addresses returns the advertised interfaces and addresses as sorted strings, for detecting changes.
func addresses(only net.IP) (all []string) {
	usable, _ := links()
	for i := range usable {
		if only != nil && !has(&usable[i].Interface, only) {
			continue
		}
		addrs, _ := oneOfEach(&usable[i].Interface)
		for _, a := range addrs {
			all = append(all, usable[i].Name+" "+a.String())
		}
	}
	slices.Sort(all)
	return all
}

// has reports whether an interface has an address.
func has(i *net.Interface, ip net.IP) bool {
	addrs, err := i.Addrs()
	return err == nil && slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// label converts an arbitrary name into a valid DNS label.
func label(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	name = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, name)
	if name = strings.Trim(name[:min(len(name), 40)], "-"); name == "" {
		return "control"
	}
	return name
}

// text makes a value printable and short enough for the 255 bytes of a TXT record.
func text(value string) string {
	value = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || r == '\\' {
			return -1
		}
		return r
	}, value)
	return value[:min(len(value), 200)]
}
