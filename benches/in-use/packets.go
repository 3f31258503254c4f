package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The kernel forgets the count of a closed connection. One that has sent at most this many packets is taken for a
// probe: etcd opens and closes such connections all the time.
const probePackets = 20

// sentPackets holds the number of packets with data that each socket has sent, by the kernel's id of the socket.
type sentPackets map[uint64]uint32

// countPeerPackets starts to count the packets with data that the members send to each other. Those of relays and
// clients do not count.
func countPeerPackets(members []*member) counter {
	isPeer := func(local, remote string) bool {
		return slices.ContainsFunc(members, func(m *member) bool { return local == m.peerListen || remote == m.peer })
	}
	before, err := readSentPackets(isPeer)
	if err != nil {
		return unknownCount(err)
	}
	return func() (float64, error) {
		after, err := readSentPackets(isPeer)
		if err != nil {
			return 0, err
		}
		return after.since(before)
	}
}

func (after sentPackets) since(before sentPackets) (total float64, err error) {
	for socket, packets := range before {
		if _, isOpen := after[socket]; !isOpen && packets > probePackets {
			return 0, errors.New("a connection between members has ended during the count")
		}
	}
	for socket, packets := range after {
		total += float64(packets - before[socket])
	}
	return total, nil
}

// The structures and numbers of sock_diag(7). Ports and addresses are in network order.
type (
	socketID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                uint64
	}
	socketQuery struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              socketID
	}
	socketReport struct {
		_  [4]uint8
		ID socketID
		_  [5]uint32
	}
)

const tcpInfoAttribute, tcpEstablished = 2, 1

// readSentPackets asks the kernel about all established TCP sockets of IPv4, and returns the wanted ones.
func readSentPackets(isWanted func(local, remote string) bool) (sentPackets, error) {
	kernel, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, fmt.Errorf("opening sock_diag: %w", err)
	}
	defer unix.Close(kernel)
	query := socketQuery{
		Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Extensions: 1 << (tcpInfoAttribute - 1), States: 1 << tcpEstablished,
	}
	query.Header = unix.NlMsghdr{Len: uint32(binary.Size(query)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP}
	request, err := binary.Append(nil, binary.NativeEndian, query)
	if err == nil {
		_, err = unix.Write(kernel, request)
	}
	sent, buffer := sentPackets{}, make([]byte, 64<<10)
	for err == nil {
		var length int
		if length, err = unix.Read(kernel, buffer); err != nil {
			break
		}
		var messages []syscall.NetlinkMessage
		messages, err = syscall.ParseNetlinkMessage(buffer[:length])
		for _, message := range messages {
			if message.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
				// The last message begins with a negated error number.
				if len(message.Data) >= 4 && binary.NativeEndian.Uint32(message.Data) != 0 {
					return nil, fmt.Errorf("asking sock_diag: %w", unix.Errno(-binary.NativeEndian.Uint32(message.Data)))
				}
				return sent, nil
			}
			err = errors.Join(err, sent.add(message.Data, isWanted))
		}
	}
	return nil, fmt.Errorf("asking sock_diag: %w", err)
}

// add reads the kernel's message about one socket: a socketReport, and then attributes.
func (sent sentPackets) add(message []byte, isWanted func(local, remote string) bool) error {
	var report socketReport
	length, err := binary.Decode(message, binary.NativeEndian, &report)
	address := func(host [16]byte, port [2]byte) string {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(host[:4])), binary.BigEndian.Uint16(port[:])).String()
	}
	id := report.ID
	if err != nil || !isWanted(address(id.Local, id.LocalPort), address(id.Remote, id.RemotePort)) {
		return err
	}
	const field = unix.SizeofRtAttr + int(unsafe.Offsetof(unix.TCPInfo{}.Data_segs_out))
	for rest := message[length:]; len(rest) >= field+4; {
		size, kind := int(binary.NativeEndian.Uint16(rest)), binary.NativeEndian.Uint16(rest[2:])
		if kind == tcpInfoAttribute && size >= field+4 {
			sent[id.Cookie] = binary.NativeEndian.Uint32(rest[field:])
			return nil
		}
		// Attributes are padded to four bytes.
		rest = rest[min(max((size+3)&^3, unix.SizeofRtAttr), len(rest)):]
	}
	return errors.New("the kernel does not count the packets of a socket")
}
