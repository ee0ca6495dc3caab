"""The requirements of compliance frameworks, and their mapping to checks.

A check is cited only if it tests what the requirement demands. The titles are our paraphrases; the
frameworks' own wording is authoritative. `docs/verify.md` lists the editions used.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from strongbox.compliance.check_types import Check

PCI = "PCI DSS 4.0.1"
HIPAA = "HIPAA 45 CFR"
NIST = "NIST SP 800-53 Rev. 5"
DORA = "DORA, Regulation (EU) 2022/2554"
RTS = "DORA's technical standards, Regulation (EU) 2024/1774"
NIS2 = "NIS2, Directive (EU) 2022/2555"
ISO = "ISO/IEC 27001:2022, annex A"
SOC = "SOC 2, trust services criteria of 2017"

#: The documents of each compliance framework, by its name in `evidence_requirements`.
FRAMEWORKS: dict[str, tuple[str, ...]] = {
    "pci-dss": (PCI,),
    "hipaa": (HIPAA,),
    "nist-800-53": (NIST,),
    "dora": (DORA, RTS),
    "nis2": (NIS2,),
    "iso-27001": (ISO,),
    "soc-2": (SOC,),
}


class ComplianceRequirement(NamedTuple):
    """One requirement (control) of a compliance framework.

    :param text: the full name of the framework's document.
    :param beyond: the part of the requirement that no check covers.
    :param like: requirement codes and check IDs whose evidence also counts for this requirement, so
        that adding a framework changes no check.
    """

    text: str
    title: str
    beyond: str
    like: tuple[str, ...] = ()

    def is_evidenced_by(self, code: str, check: Check) -> bool:
        """Return whether a check is evidence for this requirement, whose code is `code`."""
        return not {code, *self.like}.isdisjoint((check.id, *check.serves))


REQUIREMENTS: dict[str, ComplianceRequirement] = {
    "PCI 1.2.5": ComplianceRequirement(
        PCI,
        "Every service, protocol and port that is allowed is known and needed",
        "approval of each port, and its business need",
    ),
    "PCI 2.2.4": ComplianceRequirement(
        PCI,
        "Only necessary services, protocols and functions are enabled",
        "programs on the host that open no port",
    ),
    "PCI 2.2.6": ComplianceRequirement(
        PCI,
        "System security parameters prevent misuse",
        "settings of the host that strongbox does not manage",
    ),
    "PCI 2.2.7": ComplianceRequirement(
        PCI,
        "Administrative access over the network is encrypted",
        "the SSH configuration of the hosts",
    ),
    "PCI 3.5.1.2": ComplianceRequirement(
        PCI,
        "Card numbers on fixed disks are protected by more than disk encryption",
        "which topics hold card numbers. Encrypted volumes alone do not meet this requirement: "
        "such topics need message encryption (messages_topics), or applications must encrypt or "
        "tokenise the numbers",
    ),
    "PCI 3.5.1.3": ComplianceRequirement(
        PCI,
        "Disk encryption keys are managed separately from user accounts",
        "who holds the identities or roles that unwrap keys. For card numbers, disk encryption "
        "alone is not enough: see 3.5.1.2",
    ),
    "PCI 3.6.1.2": ComplianceRequirement(
        PCI,
        "Stored keys are wrapped by keys at least as strong",
        "how the key service protects its own key",
    ),
    "PCI 3.7.4": ComplianceRequirement(
        PCI,
        "Keys are changed at the end of their cryptoperiod",
        "whether the declared cryptoperiods are appropriate, and keys that strongbox does not "
        "manage, such as SSH keys and passwords",
    ),
    "PCI 4.2.1": ComplianceRequirement(
        PCI,
        "Strong cryptography with trusted, valid certificates on open networks",
        "connections that do not end at this cluster",
    ),
    "PCI 6.3.3": ComplianceRequirement(
        PCI,
        "Known vulnerabilities are fixed by updates",
        "software that neither strongbox nor the distribution installs",
    ),
    "PCI 7.2.5": ComplianceRequirement(
        PCI,
        "System accounts have the least privileges they need",
        "accounts of other software on the host",
    ),
    "PCI 7.3.3": ComplianceRequirement(
        PCI,
        "Access is denied unless it was allowed",
        "whether each granted permission is needed, and access to the hosts themselves",
    ),
    "PCI 8.3.2": ComplianceRequirement(
        PCI,
        "Passwords and keys for authentication are unreadable in transit and at rest",
        "how applications and users store their credentials",
    ),
    "PCI 10.2.1": ComplianceRequirement(
        PCI,
        "Audit logs record who accessed what, and who changed it",
        "what applications do with the data that they read",
    ),
    "PCI 10.2.1.4": ComplianceRequirement(
        PCI,
        "Audit logs record every denied access attempt",
        "failed logins to the hosts",
    ),
    "PCI 10.3.1": ComplianceRequirement(
        PCI,
        "Only those who need to can read logs",
        "copies of logs on other systems",
    ),
    "PCI 10.3.2": ComplianceRequirement(
        PCI,
        "Logs are protected from changes",
        "changes by root, and copies of logs on other systems",
    ),
    "PCI 10.3.3": ComplianceRequirement(
        PCI,
        "Logs are sent promptly to a system where they are hard to modify",
        "who can modify logs on that system",
    ),
    "PCI 10.5.1": ComplianceRequirement(
        PCI,
        "Logs are retained for a year, with the last three months immediately available",
        "copies of logs on other systems",
    ),
    "PCI 10.6.1": ComplianceRequirement(
        PCI,
        "Clocks are synchronized",
        "clocks of other systems",
    ),
    "PCI 10.6.2": ComplianceRequirement(
        PCI,
        "Clocks are synchronized with designated time servers",
        "the upstream sources of those servers",
    ),
    "PCI 11.5.2": ComplianceRequirement(
        PCI,
        "Changes to critical files are detected",
        "files that strongbox does not write, and a weekly review of findings",
    ),
    "164.312(a)(1)": ComplianceRequirement(
        HIPAA,
        "Access only for persons and programs that were granted it",
        "whether each granted permission is needed, and access to the hosts themselves",
    ),
    "164.312(a)(2)(iv)": ComplianceRequirement(
        HIPAA,
        "Stored health information is encrypted",
        "copies that applications keep elsewhere",
    ),
    "164.312(b)": ComplianceRequirement(
        HIPAA,
        "Activity is recorded and can be examined",
        "review of the audit log",
    ),
    "164.312(d)": ComplianceRequirement(
        HIPAA,
        "The identity of a person or entity that seeks access is verified",
        "who received each certificate or password",
    ),
    "164.312(e)(1)": ComplianceRequirement(
        HIPAA,
        "Data in transit is protected from unauthorised access",
        "connections that do not end at this cluster",
    ),
    "164.312(e)(2)(ii)": ComplianceRequirement(
        HIPAA,
        "Data in transit is encrypted",
        "connections that do not end at this cluster",
    ),
    "AC-3": ComplianceRequirement(
        NIST,
        "Access enforcement",
        "whether the approved access is appropriate, and access to the hosts",
    ),
    "AC-6": ComplianceRequirement(NIST, "Least privilege", "the privileges of users on the hosts"),
    "AU-2": ComplianceRequirement(
        NIST, "Event logging", "whether these are the events that you need"
    ),
    "AU-4(1)": ComplianceRequirement(
        NIST, "Audit records are transferred to another system", "the capacity of that system"
    ),
    "AU-9": ComplianceRequirement(
        NIST, "Protection of audit information", "changes by root, and logs on other systems"
    ),
    "AU-11": ComplianceRequirement(
        NIST, "Audit record retention", "copies of logs on other systems"
    ),
    "AU-12": ComplianceRequirement(
        NIST, "Audit record generation", "events of the host and of applications"
    ),
    "CM-6": ComplianceRequirement(
        NIST, "Configuration settings", "settings of the host that strongbox does not manage"
    ),
    "CM-7": ComplianceRequirement(
        NIST, "Least functionality", "programs on the host that open no port"
    ),
    "IA-3": ComplianceRequirement(
        NIST, "Device identification and authentication", "devices that do not use this cluster"
    ),
    "IA-9": ComplianceRequirement(
        NIST, "Service identification and authentication", "services that do not use this cluster"
    ),
    "SC-4": ComplianceRequirement(
        NIST, "Information in shared system resources", "what a hypervisor shares between hosts"
    ),
    "SC-5(2)": ComplianceRequirement(
        NIST,
        "Capacity is managed to limit denial of service by flooding",
        "the capacity of the network and of processors",
    ),
    "SC-8": ComplianceRequirement(
        NIST,
        "Transmission confidentiality and integrity",
        "connections that do not end at this cluster",
    ),
    "SC-8(1)": ComplianceRequirement(
        NIST,
        "Cryptographic protection of transmissions",
        "connections that do not end at this cluster",
    ),
    "SC-12": ComplianceRequirement(
        NIST,
        "Cryptographic key establishment and management",
        "who holds the identities or roles that unwrap keys",
    ),
    "SC-12(1)": ComplianceRequirement(
        NIST,
        "Data stays available when a key is lost",
        "printed recovery keys, in case no one can unwrap the stored ones",
    ),
    "SC-13": ComplianceRequirement(
        NIST,
        "Cryptographic protection",
        "validation of the cryptographic modules, where it is required",
    ),
    "SC-17": ComplianceRequirement(
        NIST, "Public key infrastructure certificates", "the certificate policy"
    ),
    "SC-28": ComplianceRequirement(
        NIST, "Protection of information at rest", "copies that applications keep elsewhere"
    ),
    "SC-28(1)": ComplianceRequirement(
        NIST, "Cryptographic protection at rest", "copies that applications keep elsewhere"
    ),
    "SC-28(3)": ComplianceRequirement(
        NIST, "Protected storage for cryptographic keys", "keys other than those of the CAs"
    ),
    "SC-39": ComplianceRequirement(
        NIST, "Process isolation", "processes of other software on the host"
    ),
    "SC-45": ComplianceRequirement(NIST, "System time synchronization", "clocks of other systems"),
    "SC-45(1)": ComplianceRequirement(
        NIST,
        "Synchronization with authoritative time source",
        "the upstream sources of that time source",
    ),
    "SI-2": ComplianceRequirement(
        NIST, "Flaw remediation", "software that neither strongbox nor the distribution installs"
    ),
    "SI-7": ComplianceRequirement(
        NIST,
        "Software, firmware and information integrity",
        "firmware, and software that strongbox does not install",
    ),
    "SI-11": ComplianceRequirement(
        NIST, "Error handling that reveals nothing to others", "errors that applications show"
    ),
    "DORA 9(4)(c)": ComplianceRequirement(
        DORA,
        "Access is limited to what approved functions need",
        "physical access, and whether the approved access is appropriate",
        ("AC-3", "AC-6"),
    ),
    "DORA 9(4)(d)": ComplianceRequirement(
        DORA,
        "Strong authentication, and protected keys for data that is encrypted",
        "how people log in to the hosts, and how data was classified",
        ("IA-3", "IA-9", "SC-12", "SC-28(1)"),
    ),
    "DORA 9(4)(f)": ComplianceRequirement(
        DORA,
        "Patches and updates follow a documented policy",
        "the policy itself",
        ("SI-2",),
    ),
    "RTS 6(2)(a)": ComplianceRequirement(
        RTS,
        "Data is encrypted at rest and in transit",
        "the policy, and the classification of data that it is based on",
        ("SC-8(1)", "SC-28(1)"),
    ),
    "RTS 6(2)(b)": ComplianceRequirement(
        RTS,
        "Data in use is encrypted, or processed in a separate, protected environment",
        "memory that root or the hypervisor's operator can read",
        ("SC-4", "SC-39"),
    ),
    "RTS 6(2)(c)": ComplianceRequirement(
        RTS,
        "Internal and external connections are encrypted",
        "connections that do not end at this cluster",
        ("SC-8(1)",),
    ),
    "RTS 7(2)": ComplianceRequirement(
        RTS,
        "Keys are protected from loss, disclosure and change throughout their lifecycle",
        "how the key service and users protect their keys",
        ("SC-12",),
    ),
    "RTS 7(3)": ComplianceRequirement(
        RTS,
        "Keys that were lost or damaged can be replaced",
        "keys of applications and users",
        ("SC-12(1)",),
    ),
    "RTS 7(5)": ComplianceRequirement(
        RTS,
        "Certificates are renewed before they expire",
        "certificates of applications and users, which `strongbox certs` lists",
        ("wire.expiry", "stores.certificates"),
    ),
    "RTS 9(1)(c)": ComplianceRequirement(
        RTS,
        "Monitoring prevents capacity shortages",
        "the capacity of the network and of processors",
        ("SC-5(2)",),
    ),
    "RTS 10(2)(g)": ComplianceRequirement(
        RTS,
        "The remediation of vulnerabilities is verified",
        "scans for vulnerabilities, and software that neither strongbox nor the distribution "
        "installs",
        ("SI-2",),
    ),
    "RTS 11(2)(b)": ComplianceRequirement(
        RTS,
        "A secure configuration baseline exists, and its implementation is verified",
        "settings of the host that strongbox does not manage",
        ("CM-6", "CM-7"),
    ),
    "RTS 11(2)(c)": ComplianceRequirement(
        RTS,
        "Only authorised software is installed",
        "software that strongbox does not install",
        ("files.software",),
    ),
    "RTS 12(2)(a)": ComplianceRequirement(
        RTS,
        "Logs are retained for the defined period",
        "whether that period is sufficient, and copies of logs on other systems",
        ("AU-11",),
    ),
    "RTS 12(2)(c)": ComplianceRequirement(
        RTS,
        "Logs record access, changes, operations and network traffic",
        "events of the host, and network traffic",
        ("AU-12",),
    ),
    "RTS 12(2)(d)": ComplianceRequirement(
        RTS,
        "Logs are protected from changes, deletion and unauthorised access",
        "changes by root, and logs on other systems",
        ("AU-9",),
    ),
    "RTS 12(2)(f)": ComplianceRequirement(
        RTS,
        "Clocks are synchronized with a documented, reliable source",
        "whether the source is reliable and documented",
        ("SC-45", "SC-45(1)"),
    ),
    "RTS 13(e)": ComplianceRequirement(
        RTS,
        "Connections over any network are encrypted",
        "connections that do not end at this cluster",
        ("SC-8(1)",),
    ),
    "RTS 14(1)(a)": ComplianceRequirement(
        RTS,
        "The authenticity, integrity and confidentiality of data in transit are ensured and "
        "assessed",
        "connections that do not end at this cluster",
        ("SC-8", "SC-8(1)", "IA-9"),
    ),
    "RTS 20(1)": ComplianceRequirement(
        RTS,
        "Persons and systems are uniquely identified and authenticated",
        "who received each certificate or password, and accounts on the hosts",
        ("IA-3", "IA-9"),
    ),
    "RTS 21(a)": ComplianceRequirement(
        RTS,
        "Access rights follow need-to-know, need-to-use and least privilege",
        "whether each granted permission is needed",
        ("AC-6",),
    ),
    "RTS 21(d)": ComplianceRequirement(
        RTS,
        "Controls and tools prevent unauthorised access",
        "access to the hosts themselves",
        ("AC-3",),
    ),
    "NIS2 21(2)(c)": ComplianceRequirement(
        NIS2,
        "Business continuity, with backups and disaster recovery",
        "backups of the data itself, and crisis management",
        ("SC-12(1)",),
    ),
    "NIS2 21(2)(e)": ComplianceRequirement(
        NIS2,
        "Systems are maintained securely, and vulnerabilities handled",
        "how software is bought and developed, and how vulnerabilities are disclosed",
        ("SI-2",),
    ),
    "NIS2 21(2)(h)": ComplianceRequirement(
        NIS2,
        "Cryptography and encryption are used by policy",
        "the policy itself",
        ("SC-8(1)", "SC-12", "SC-13", "SC-28(1)"),
    ),
    "NIS2 21(2)(i)": ComplianceRequirement(
        NIS2,
        "Access is controlled by policy",
        "the policy itself, personnel security, and asset management",
        ("AC-3", "AC-6"),
    ),
    "ISO 8.5": ComplianceRequirement(
        ISO,
        "Authentication is secure",
        "how people log in to the hosts",
        ("IA-3", "IA-9"),
    ),
    "ISO 8.8": ComplianceRequirement(
        ISO,
        "Technical vulnerabilities are managed",
        "software that neither strongbox nor the distribution installs",
        ("SI-2",),
    ),
    "ISO 8.9": ComplianceRequirement(
        ISO,
        "Configurations are established, implemented and monitored",
        "settings of the host that strongbox does not manage",
        ("CM-6", "CM-7"),
    ),
    "ISO 8.15": ComplianceRequirement(
        ISO,
        "Logs are written, kept, protected and analysed",
        "analysis of the logs, and events of the host",
        ("AU-9", "AU-11", "AU-12"),
    ),
    "ISO 8.17": ComplianceRequirement(
        ISO,
        "Clocks are synchronized with approved sources",
        "who approved the source",
        ("SC-45", "SC-45(1)"),
    ),
    "ISO 8.20": ComplianceRequirement(
        ISO,
        "Networks are secured to protect information",
        "how networks are separated, and their devices",
        ("SC-8(1)",),
    ),
    "ISO 8.24": ComplianceRequirement(
        ISO,
        "Rules for cryptography and key management are implemented",
        "the rules themselves",
        ("SC-8(1)", "SC-12", "SC-13", "SC-28(1)"),
    ),
    "SOC CC6.1": ComplianceRequirement(
        SOC,
        "Logical access is secured, so that information is protected",
        "access to the hosts themselves",
        ("AC-3", "IA-3", "SC-28(1)"),
    ),
    "SOC CC6.3": ComplianceRequirement(
        SOC,
        "Access is based on roles and least privilege",
        "approval and removal of access, and segregation of duties",
        ("AC-6",),
    ),
    "SOC CC6.6": ComplianceRequirement(
        SOC,
        "The system is protected against access from outside its boundaries",
        "the network around the cluster",
        ("wire.authority", "wire.certificate", "wire.password", "host.ports"),
    ),
    "SOC CC6.7": ComplianceRequirement(
        SOC,
        "Information is protected while it is sent or moved",
        "data that applications and users take out of the cluster",
        ("SC-8(1)",),
    ),
    "SOC CC6.8": ComplianceRequirement(
        SOC,
        "Unauthorised software is prevented or detected",
        "software that strongbox does not install",
        ("SI-7",),
    ),
    "SOC CC7.1": ComplianceRequirement(
        SOC,
        "New vulnerabilities, and changes that introduce them, are detected",
        "scans for vulnerabilities, and settings of the host that strongbox does not manage",
        ("CM-6", "SI-2"),
    ),
}


class RequirementCoverage(NamedTuple):
    """A compliance requirement with the checks that are evidence for it."""

    code: str
    requirement: ComplianceRequirement
    checks: list[Check]

    @property
    def code_without_prefix(self) -> str:
        """The requirement's code without the framework's prefix, such as "4.2.1" for "PCI
        4.2.1".
        """
        return self.code.rpartition(" ")[2]


def map_checks_to_requirements(
    frameworks: Iterable[str], checks: Iterable[Check]
) -> dict[str, list[RequirementCoverage]]:
    """Return the requirements that the checks are evidence for, by the full name of each framework.

    Requirements without any such check are omitted.

    :param frameworks: the frameworks, as keys of `FRAMEWORKS`.
    """
    all_checks, coverage = list(checks), dict[str, list[RequirementCoverage]]()
    for name in (name for text in frameworks for name in FRAMEWORKS[text]):
        for code, requirement in REQUIREMENTS.items():
            if requirement.text != name:
                continue
            supporting = [check for check in all_checks if requirement.is_evidenced_by(code, check)]
            if supporting:
                coverage.setdefault(name, []).append(
                    RequirementCoverage(code, requirement, supporting)
                )
    return coverage
