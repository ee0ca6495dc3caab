package sun.security.pkcs11.wrapper;

import static sun.security.pkcs11.wrapper.PKCS11Constants.*;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Field;
import java.math.BigInteger;
import java.security.Provider;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import sun.security.pkcs11.SunPKCS11;
import sun.security.util.DerOutputStream;
import sun.security.util.DerValue;
import sun.security.util.ObjectIdentifier;

/**
 * Moves keys into and out of NSS's FIPS token, which accepts and releases them only encrypted.
 * RHEL's Java does that itself; Debian's does not, so tests patch this class into SunPKCS11.
 */
public final class KeyImport extends PKCS11 {
    private static final String LIBRARY = System.getProperty("nss.softokn");
    private static final String FIPS_FUNCTIONS = "FC_GetFunctionList";

    /** The entry for java.security, which stands for SunPKCS11 on the FIPS token. */
    public static final class Loader extends Provider {
        public Loader() {
            super("Loader", "1", "Starts SunPKCS11 on NSS's FIPS token");
        }

        @Override
        @SuppressWarnings("unchecked")
        public Provider configure(String name) {
            try {
                PKCS11.loadNative();
                KeyImport token = new KeyImport();
                CK_C_INITIALIZE_ARGS arguments = new CK_C_INITIALIZE_ARGS();
                arguments.flags = CKF_OS_LOCKING_OK;
                arguments.pReserved = "configdir='' flags=readOnly,noCertDB,noModDB,forceOpen";
                token.C_Initialize(arguments);
                Field loaded = PKCS11.class.getDeclaredField("moduleMap");
                loaded.setAccessible(true);
                ((Map<String, PKCS11>) loaded.get(null)).put(LIBRARY, token);
            } catch (IOException | PKCS11Exception | ReflectiveOperationException e) {
                throw new IllegalStateException(e);
            }
            String config =
                    """
                    --name = %s
                    library = %s
                    attributes(*, CKO_SECRET_KEY, CKK_GENERIC_SECRET) = { CKA_SIGN = true }
                    """;
            return new SunPKCS11().configure(config.formatted(name, LIBRARY));
        }
    }

    private final CK_MECHANISM cbc = new CK_MECHANISM(CKM_AES_CBC_PAD, new byte[16]);
    private long session;
    private long transportKey;

    private KeyImport() throws IOException {
        super(LIBRARY, FIPS_FUNCTIONS);
    }

    @Override
    public synchronized long C_CreateObject(long caller, CK_ATTRIBUTE[] template)
            throws PKCS11Exception {
        Map<Long, CK_ATTRIBUTE> attributes = new HashMap<>();
        Arrays.stream(template).forEach(it -> attributes.put(it.type, it));
        long kind = attributes.get(CKA_CLASS).getLong();
        if (kind != CKO_SECRET_KEY && kind != CKO_PRIVATE_KEY) {
            return super.C_CreateObject(caller, template);
        }
        byte[] key = attributes.remove(CKA_VALUE).getByteArray();
        if (kind == CKO_PRIVATE_KEY) {
            key = encodePkcs8(attributes.remove(CKA_EC_PARAMS).getByteArray(), key);
            attributes.put(CKA_NETSCAPE_DB, new CK_ATTRIBUTE(CKA_NETSCAPE_DB, BigInteger.ZERO));
        }
        createTransportKey(caller);
        byte[] wrapped = new byte[key.length / 16 * 16 + 16];
        C_EncryptInit(session, cbc, transportKey);
        C_Encrypt(session, 0, key, 0, key.length, 0, wrapped, 0, wrapped.length);
        return C_UnwrapKey(
                caller, cbc, transportKey, wrapped, attributes.values().toArray(CK_ATTRIBUTE[]::new));
    }

    /** Exports secret keys, which Java's TLS 1.3 needs. Private keys stay in the token. */
    @Override
    public synchronized void C_GetAttributeValue(long caller, long key, CK_ATTRIBUTE[] requested)
            throws PKCS11Exception {
        CK_ATTRIBUTE[] kind = {new CK_ATTRIBUTE(CKA_CLASS)};
        super.C_GetAttributeValue(caller, key, kind);
        boolean isSecret = kind[0].getLong() == CKO_SECRET_KEY;
        if (isSecret && requested[0].type == CKA_VALUE) {
            createTransportKey(caller);
            byte[] value = C_WrapKey(caller, cbc, transportKey, key);
            C_DecryptInit(session, cbc, transportKey);
            int length = C_Decrypt(session, 0, value, 0, value.length, 0, value, 0, value.length);
            requested[0] = new CK_ATTRIBUTE(CKA_VALUE, Arrays.copyOf(value, length));
            return;
        }
        super.C_GetAttributeValue(caller, key, requested);
        for (CK_ATTRIBUTE attribute : requested) {
            if (isSecret && attribute.type == CKA_SENSITIVE) {
                attribute.pValue = false;
            }
        }
    }

    private void createTransportKey(long caller) throws PKCS11Exception {
        if (transportKey == 0) {
            session = C_OpenSession(C_GetSessionInfo(caller).slotID, CKF_SERIAL_SESSION, null, null);
            CK_ATTRIBUTE[] length = {new CK_ATTRIBUTE(CKA_VALUE_LEN, 32)};
            transportKey = C_GenerateKey(session, new CK_MECHANISM(CKM_AES_KEY_GEN), length);
        }
    }

    /** Encodes an EC key as RFC 5915 says. */
    private static byte[] encodePkcs8(byte[] curve, byte[] secret) {
        try {
            DerOutputStream algorithm = new DerOutputStream();
            algorithm.putOID(ObjectIdentifier.of("1.2.840.10045.2.1"));
            algorithm.write(curve);
            DerOutputStream key = new DerOutputStream();
            key.putInteger(1);
            key.putOctetString(secret);
            DerOutputStream all = new DerOutputStream();
            all.putInteger(0);
            all.write(DerValue.tag_Sequence, algorithm);
            all.putOctetString(new DerValue(DerValue.tag_Sequence, key.toByteArray()).toByteArray());
            return new DerValue(DerValue.tag_Sequence, all.toByteArray()).toByteArray();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
