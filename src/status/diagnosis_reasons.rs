//! The named reasons that only `herald diagnose` finds.

use crate::reason::reasons;

reasons! {
    /// Why clients do not reach a Service, besides the reasons in the speaker's report.
    pub enum DiagnosisReason {
        /// The Service is of another type. Only Services of type LoadBalancer get an address.
        NotALoadBalancer = "not_a_load_balancer"
            => "Change the Service's type to LoadBalancer.",
        /// The Service asks for another load balancer, by its loadBalancerClass or because it has none.
        OtherLoadBalancer = "other_load_balancer"
            => "Create the Service anew without loadBalancerClass, or look at the load balancer that it \
                names. `herald speaker --help` says which classes Herald serves.",
        /// The Service has no address yet, and no speaker has said why.
        NoAddressYet = "no_address_yet"
            => "Wait some seconds. If it stays so, look at the speakers' logs.",
        /// The Service selects no pods by their labels, and nobody made an EndpointSlice for it.
        NoSelector = "no_selector"
            => "Give the Service a selector.",
        /// No pod in the Service's namespace has all labels that the Service selects, or none of them
        /// has an address yet.
        NoPodSelected = "no_pod_selected"
            => "Correct the Service's selector or the pods' labels, and see whether the pods run.",
        /// The Service's targetPort is a name, and no pod has a port of that name.
        TargetPortUnknown = "target_port_unknown"
            => "Use the name of a port in the pods' manifest as targetPort, or its number.",
        /// A pod refuses connections at the Service's targetPort: no program listens there, or it
        /// listens only at 127.0.0.1. A firewall that rejects with a reset looks the same.
        TargetPortClosed = "target_port_closed"
            => "Correct the Service's targetPort, or have the program listen at all addresses of its pod.",
        /// A pod does not answer this node at all.
        PodSilent = "pod_silent"
            => "Look for a NetworkPolicy that forbids clients outside the cluster, for a firewall on the \
                pod's node, such as ufw, and at the network plugin (CNI).",
        /// The pod's kernel accepts connections, and its program does not answer within three seconds.
        ProgramHangs = "program_hangs"
            => "Look at the pod's log, and restart it. If the port speaks something else, say so in its appProtocol.",
        /// A NetworkPolicy or a firewall rejects the packets on their way to the pod. Over UDP, so does a pod in which no
        /// program listens.
        PodRejects = "pod_rejects"
            => "Allow the clients' network in the policy or the firewall: pods see the address of the client.",
        /// Packets of a client get lost behind the holder. Pods see the client's own address, so a NetworkPolicy or a
        /// firewall that lets only nodes in keeps it out.
        ClientsKeptOut = "clients_kept_out"
            => "Allow the clients' network in the NetworkPolicy (ipBlock), or in the firewall of the pods' nodes. With \
                --datapath off, see whether kube-proxy runs.",
        /// The client is in none of the Service's loadBalancerSourceRanges.
        SourceNotAllowed = "source_not_allowed" => "Add the client's network to them.",
        /// The client has no route to the address, so it sends nothing.
        ClientHasNoRoute = "client_has_no_route" => "Connect the client to the network, or give it a default route.",
        /// The client asks for the address in its network, and no answer gets there.
        ClientGetsNoAnswer = "client_gets_no_answer"
            => "Look at what is between it and the holder: client isolation or proxy ARP at a Wi-Fi access point, ARP \
                inspection at a switch, another VLAN.",
        /// A pool is in a namespace from which the speakers read none.
        PoolInOtherNamespace = "pool_in_other_namespace"
            => "Create it in metallb-system or in Herald's namespace, or name its namespace with --pool-namespace.",
        /// The client looks for the VIP at the MAC of another machine than its holder.
        ClientHasOldMac = "client_has_old_mac"
            => "Delete the entry on the client. If it comes back, another machine answers for the VIP.",
        /// kube-proxy runs in IPVS mode, and the kernel answers ARP for all VIPs on this node.
        StrictArpMissing = "strict_arp_missing"
            => "Set strictARP: true in kube-proxy's configuration, and restart it.",
    }
}
