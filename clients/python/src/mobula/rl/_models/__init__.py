"""From an observation to an action: encodings, networks, distributions, and the policy that joins them."""
