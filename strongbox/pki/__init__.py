"""The certificate authorities on the operator's machine: keys, issuance and the CA directory."""
