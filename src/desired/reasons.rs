//! The named reasons for every "no" about nodes and endpoints.
//!
//! People read these sentences in `herald status`.

use crate::reason::reasons;

reasons! {
    /// Why a node may not hold a VIP.
    pub enum Ineligible {
        /// No L2Advertisement or CiliumL2AnnouncementPolicy selects the VIP's pool and Services.
        NoAdvertisement = "no_advertisement"
            => "Create an L2Advertisement for the pool, or correct its selectors.",
        /// The VIP's pool cannot be read, or the address is from another load balancer.
        PoolUnknown = "pool_unknown"
            => "Correct the pool that `herald status` or `herald check` finds an error in.",
        /// L2Advertisements select the pool, but not this node.
        NotSelected = "node_not_selected"
            => "Change the node selectors of the L2Advertisement if this node should hold the VIP.",
        /// The node has the label node.kubernetes.io/exclude-from-external-load-balancers.
        Excluded = "node_excluded_by_label"
            => "Remove the label if this node should hold VIPs.",
        /// The node is cordoned, and other nodes can hold the VIP.
        Cordoned = "node_cordoned"
            => "Run `kubectl uncordon NODE` when the work on the node is done.",
        /// The node attaches native XDP, by which a network card can lose its link for a moment. Other nodes
        /// can hold the VIP.
        AttachesXdp = "attaches_native_xdp",
        /// The Node's condition NetworkUnavailable is true: its pod network is not set up.
        NetworkUnavailable = "node_network_unavailable"
            => "Look at the pods of the network plugin (CNI) on that node.",
        /// Several Services share the address, and each L2Advertisement for the pool selects only
        /// some Services: the address would be announced for a Service that is not selected.
        SharedAddress = "shared_ip_with_service_selector"
            => "Add an L2Advertisement without Service selectors, or do not share the address.",
        /// No speaker on the node has an open session: it does not run, or it cannot reach the
        /// other speakers or the API server.
        NoSession = "no_session"
            => "Look at the log of the speaker on that node, and run `herald status` there.",
        /// The node hands its VIPs over: somebody drained it, or its speaker is about to end.
        Draining = "draining"
            => "Run `herald undrain NODE` if somebody drained it and the work there is done.",
        /// The Service has externalTrafficPolicy Local, and no endpoint on the node is ready.
        NoLocalEndpoint = "no_local_endpoint"
            => "Start a pod of the Service on that node, or use externalTrafficPolicy Cluster.",
        /// No endpoint of the Service is ready on any node.
        NoReadyEndpoint = "no_ready_endpoint"
            => "Look at the Service's pods and their readiness probes.",
        /// The address is a node's own address, which no other node may announce.
        AddressOfNode = "address_of_a_node"
            => "Take the address out of the pool, and give the Service another one.",
        /// The node has none of the interfaces that the L2Advertisements name.
        NoSuchInterface = "no_such_interface"
            => "Correct the interfaces in the L2Advertisement.",
        /// The ConfigMap metallb-excludel2 excludes the interfaces that could announce the VIP.
        InterfaceExcluded = "interface_excluded"
            => "Correct the patterns in the ConfigMap metallb-excludel2.",
        /// The interface that could announce the VIP is down, has no carrier, or is part of another
        /// interface (a bond or a bridge).
        NoUsableInterface = "no_usable_interface"
            => "Check the cable and `ip link` on that node.",
        /// The node has a link in the VIP's network, but other nodes get no answer from it there.
        NotReached = "not_reached"
            => "Check the port of the switch, its VLAN, and the cable of that node.",
        /// No interface of the node is in a network that contains the VIP.
        NotInSubnet = "not_in_subnet"
            => "Use a pool in the node's network, or name interfaces in an L2Advertisement.",
    }
}

impl Ineligible {
    /// Whether somebody wants it so, or it is only for a time: nothing has to be repaired.
    pub const fn is_expected(self) -> bool {
        matches!(
            self,
            Self::NotSelected
                | Self::Excluded
                | Self::Cordoned
                | Self::AttachesXdp
                | Self::Draining
                | Self::NoLocalEndpoint
        )
    }
}

reasons! {
    /// What is unknown about a VIP that is announced all the same.
    pub enum Uncertain {
        /// The VIP's pool cannot be read. The VIP is announced as before.
        PoolUnknown = "pool_unknown"
            => "Correct the pool that `herald status` or `herald check` finds an error in.",
        /// What announced the VIP cannot be read. Any node in a network that contains the VIP may
        /// hold it.
        AdvertisementUnknown = "advertisement_unknown"
            => "Correct the L2Advertisement or policy that `herald status` finds an error in.",
        /// No node has an address in a network that contains the VIP. Clients reach it only if their router
        /// has a route there.
        NotInSubnet = "not_in_subnet"
            => "Add the route to the router, or use a pool in the nodes' network. An L2Advertisement that \
                names interfaces says that it is meant so.",
    }
}

reasons! {
    /// Why an endpoint gets no traffic.
    pub enum Unused {
        /// The endpoint is not ready.
        NotReady = "not_ready"
            => "Look at the pod and its readiness probe.",
        /// The endpoint's pod is about to end. It keeps the connections that it has, and gets new
        /// ones only while no other endpoint is ready.
        Terminating = "terminating",
        /// The endpoint names no node, and its address belongs to no node: kube-proxy carries the
        /// traffic of this port.
        NoNode = "no_node"
            => "Set nodeName in the EndpointSlice if the client's address has to be preserved.",
        /// The endpoint's node never had a speaker, or has no living one and does not answer on the
        /// network: nothing there delivers to its pods.
        NodeSessionLost = "node_session_lost"
            => "Look at that node and at the log of its speaker.",
        /// The endpoint's node has no interface in the network from which the requests come, so this
        /// node cannot hand them to it. If all endpoints are like that, kube-proxy carries the
        /// traffic of the port.
        NoInterface = "node_without_interface"
            => "Check the interfaces of that node; its speaker can be told with --interface. Behind a \
                router there is no remedy: let nodes of one network hold the VIP and run its pods.",
        /// The endpoint's node runs without XDP at that interface: nothing there delivers for other
        /// nodes, and kube-proxy would hide the client's address.
        NodeWithoutXdp = "node_without_xdp"
            => "Run `herald status` on that node: it says why its data plane is off.",
        /// The endpoint is on another node, and this node sends nothing there (--datapath own-pods).
        /// kube-proxy carries the traffic of a port that has no ready endpoint here.
        OnOtherNode = "on_another_node",
        /// The endpoint's node has the weight 0, and other endpoints can be used. The endpoint
        /// keeps the connections that it has.
        NodeWeightZero = "node_weight_zero"
            => "Change the node's weight if the endpoint should get new connections.",
    }
}

impl Unused {
    /// Whether somebody wants it so, or it is only for a time: nothing has to be repaired.
    pub const fn is_expected(self) -> bool {
        matches!(self, Self::Terminating | Self::NodeWeightZero | Self::OnOtherNode)
    }

    /// Whether kube-proxy may get to the endpoint, although this node's programs do not.
    pub const fn may_be_reached_by_the_stack(self) -> bool {
        matches!(self, Self::NoNode | Self::NoInterface | Self::NodeWithoutXdp | Self::OnOtherNode)
    }

    /// Whether the endpoint is ready, and only the stack (kube-proxy) can get to it: then all of
    /// the port is left to the stack, which gives every endpoint its share.
    pub const fn is_left_to_the_stack(self) -> bool {
        matches!(self, Self::NoNode)
    }
}
