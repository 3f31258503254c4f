// The bystander is an application that never repeats a call. It uses etcd's Go client with its default settings.
//
// Usage: bystander [-user NAME:PASSWORD] [-tls FOLDER] [-session SECONDS] NAME=ENDPOINT,… …
//
// Each argument is a client, with one worker for each kind of call. harness/src/bystander.rs describes the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Deadline of a step. It only catches a hang.
const patience = 45 * time.Second

// Renewals are a third of the TTL apart, so by default a slow machine has 13 s for each.
var sessionSeconds = flag.Int("session", 20, "TTL of sessions")

var kinds = []struct {
	name  string
	pause time.Duration
	step  func(*worker, context.Context) error
}{
	{"get", 100 * time.Millisecond, (*worker).get},
	{"put", 50 * time.Millisecond, (*worker).put},
	{"txn", 100 * time.Millisecond, (*worker).txn},
	// A hand-over takes only milliseconds.
	{"require-leader", 10 * time.Millisecond, (*worker).requireLeader},
	{"lock", 200 * time.Millisecond, (*worker).lock},
	{"session", 200 * time.Millisecond, (*worker).keepSession},
	{"watch", 200 * time.Millisecond, (*worker).watch},
	{"connect", 200 * time.Millisecond, (*worker).connect},
}

// worker makes one kind of call, on a key of its own.
type worker struct {
	config  clientv3.Config
	client  *clientv3.Client
	key     string
	session *concurrency.Session
	mutex   *concurrency.Mutex
	events  clientv3.WatchChan
	unwatch context.CancelFunc
}

func main() {
	user := flag.String("user", "", "NAME:PASSWORD")
	folder := flag.String("tls", "", "folder with client-ca.crt, app.crt and app.key")
	flag.Parse()
	var names []string
	var loops []func()
	for _, argument := range flag.Args() {
		name, endpoints, _ := strings.Cut(argument, "=")
		config := clientv3.Config{Endpoints: strings.Split(endpoints, ","), DialTimeout: patience}
		config.Username, config.Password, _ = strings.Cut(*user, ":")
		if *folder != "" {
			config.TLS = reloadingTLS(*folder)
		}
		client := must(clientv3.New(config))
		for _, kind := range kinds {
			name := name + "/" + kind.name
			w := &worker{config: config, client: client, key: "/app/bystander/" + name}
			names = append(names, name)
			loops = append(loops, func() {
				for {
					begin := time.Now()
					ctx, cancel := context.WithTimeout(context.Background(), patience)
					report(name, kind.step(w, ctx))
					cancel()
					// Sets the rate. It falls on a slow machine, so that the bystander does not overload the members.
					time.Sleep(max(kind.pause, min(3*time.Since(begin), 10*kind.pause)))
				}
			})
		}
	}
	fmt.Println("workers", strings.Join(names, " "))
	for _, loop := range loops {
		go loop()
	}
	select {}
}

func report(name string, err error) {
	if err == nil {
		fmt.Println("ok", name)
		return
	}
	fmt.Printf("failed %s %q\n", name, err)
	// With the time, for a search in the members' logs.
	fmt.Fprintln(os.Stderr, time.Now().UTC().Format(time.RFC3339Nano), name, err)
}

func (w *worker) get(ctx context.Context) error {
	return errorOf(w.client.Get(ctx, w.key))
}

func (w *worker) put(ctx context.Context) error {
	return errorOf(w.client.Put(ctx, w.key, ""))
}

func (w *worker) txn(ctx context.Context) error {
	isAbsent := clientv3.Compare(clientv3.Version(w.key), "=", 0)
	txn := w.client.Txn(clientv3.WithRequireLeader(ctx)).If(isAbsent)
	return errorOf(txn.Then(clientv3.OpPut(w.key, "")).Else(clientv3.OpDelete(w.key)).Commit())
}

// requireLeader reads in a transaction, because the library repeats a refused get, but no transaction. The read is
// serializable, so that the worker does not spend a hand-over waiting.
func (w *worker) requireLeader(ctx context.Context) error {
	read := clientv3.OpGet(w.key, clientv3.WithSerializable())
	return errorOf(w.client.Txn(clientv3.WithRequireLeader(ctx)).Then(read).Commit())
}

// lock checks that the session still holds its lock, releases it, and acquires it again.
func (w *worker) lock(ctx context.Context) (err error) {
	defer func() {
		if err != nil && w.session != nil {
			w.session.Orphan()
			w.session = nil
		}
	}()
	if w.session == nil {
		if w.session, err = concurrency.NewSession(w.client, concurrency.WithTTL(*sessionSeconds)); err != nil {
			return err
		}
		// Under one name, it would wait for the lease of an earlier session.
		w.mutex = concurrency.NewMutex(w.session, fmt.Sprint(w.key, "/", w.session.Lease()))
		return w.mutex.Lock(ctx)
	}
	select {
	case <-w.session.Done():
		return errors.New("the session has ended")
	default:
	}
	held, err := w.client.Txn(ctx).If(w.mutex.IsOwner()).Commit()
	if err != nil {
		return err
	}
	if !held.Succeeded {
		return errors.New("the lock is lost")
	}
	return errors.Join(w.mutex.Unlock(ctx), w.mutex.Lock(ctx))
}

// keepSession checks that a session lasts. The worker of the lock gives its own up after any failed call.
func (w *worker) keepSession(context.Context) (err error) {
	if w.session == nil {
		w.session, err = concurrency.NewSession(w.client, concurrency.WithTTL(*sessionSeconds))
		return err
	}
	select {
	case <-w.session.Done():
		w.session = nil
		return errors.New("the session is lost")
	default:
		return nil
	}
}

// watch writes, and expects exactly that event from a lasting watch. The watch requires a leader, as those of
// Kubernetes do.
func (w *worker) watch(ctx context.Context) (err error) {
	defer func() {
		if err != nil && w.events != nil {
			w.unwatch()
			w.events = nil
		}
	}()
	written, err := w.client.Put(ctx, w.key, "")
	if err != nil {
		return err
	}
	revision := written.Header.Revision
	if w.events == nil {
		lasting, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
		w.events, w.unwatch = w.client.Watch(lasting, w.key, clientv3.WithRev(revision)), cancel
	}
	select {
	case answer, isOpen := <-w.events:
		if !isOpen || answer.Err() != nil {
			return fmt.Errorf("the watch has ended: %v", answer.Err())
		}
		if len(answer.Events) != 1 || answer.Events[0].Kv.ModRevision != revision {
			return fmt.Errorf("the watch delivers %v instead of revision %d", answer.Events, revision)
		}
		return nil
	case <-ctx.Done():
		return errors.New("the watch delivers no event")
	}
}

// connect writes through a new client. A lasting one backs off, and so meets few members while they start.
func (w *worker) connect(ctx context.Context) error {
	client, err := clientv3.New(w.config)
	if err != nil {
		return err
	}
	defer client.Close()
	return errorOf(client.Put(ctx, w.key, ""))
}

// reloadingTLS reads the files for each connection, because the life replaces the authority too.
func reloadingTLS(link string) *tls.Config {
	return &tls.Config{
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			// The link may change between the two files.
			folder := must(filepath.EvalSymlinks(link))
			pair, err := tls.LoadX509KeyPair(folder+"/app.crt", folder+"/app.key")
			return &pair, err
		},
		// RootCAs cannot change, so VerifyConnection checks the chain instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(must(os.ReadFile(link + "/client-ca.crt")))
			return errorOf(state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots}))
		},
	}
}

func errorOf[T any](_ T, err error) error {
	return err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
