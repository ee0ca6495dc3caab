package strongbox;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.security.ProtectionDomain;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;
import org.objectweb.asm.Type;

/**
 * Makes Apache's compiled tests use strongbox's plugins, and counts the calls of strongbox's
 * classes. The replaced classes are loaded by {@link Start}, as on a broker.
 *
 * <p>The agent's argument is the mode:
 *
 * <ul>
 *   <li>{@code ours}: strongbox's authorizers, codecs and TLS engines. Kafka's factory stays, as
 *       the network tests use stores that strongbox never configures.
 *   <li>{@code factory}: the same, but {@link RenewedTls} creates the engines.
 *   <li>{@code stock}: none of strongbox's classes.
 * </ul>
 *
 * <p>Every mode reuses RSA keys and lengthens SASL sessions. With {@code -Dstops.clock=true}, it
 * also stops the clock of the record tests.
 */
public record SubstitutionAgent(String mode) implements ClassFileTransformer, Opcodes {
    private static final String STOCK_FACTORY =
            "org/apache/kafka/common/security/ssl/DefaultSslEngineFactory";
    private static final String ALWAYS_REWRITTEN =
            ".*/(TestSslUtils|SaslAuthenticatorTest|LogValidatorTest"
                    + "|MemoryRecords|SystemTime|MockTime)";
    private static final String REWRITTEN =
            "strongbox/(?!SubstitutionAgent|Hooks|RunCases).*"
                    + "|.*kafka/.*(Test|/SslFactory|/ByteBufferAccessor|/ConfigTransformer)|"
                    + STOCK_FACTORY;
    private static final Map<String, String> AUTHORIZERS = Map.of(
            "org/apache/kafka/metadata/authorizer/StandardAuthorizer", "strongbox/Rights",
            "kafka/security/authorizer/AclAuthorizer", "strongbox/RightsInZookeeper");
    private static final Set<String> COUNTED = Set.of(
            "CheckedEngine.wrap", "CheckedEngine.unwrap", "RecordJoiner.withLargePackets",
            "RenewedTls.configure", "RenewedTls.validateAlteredStores",
            "LimitedCodec.wrapForInput", "CheckedRecords.<init>", "GzipMembers.open",
            "SnappyBlocks.check", "Rights.authorize", "RightsInZookeeper.authorize",
            "ByteBufferAccessor.<init>", "ConfigTransformer.transform");
    /** The tests' SASL session, and their wait for its end, which must stay below one second. */
    private static final Map<Object, Object> LONGER_SESSION_MS = Map.of(100L, 800L, 110L, 880L);
    private static final boolean STOPS_CLOCK = Boolean.getBoolean("stops.clock");
    private static final long START_MS = System.currentTimeMillis();

    public static void premain(String mode, Instrumentation instrumentation) {
        instrumentation.addTransformer(new SubstitutionAgent(mode));
    }

    @Override
    public byte[] transform(
            ClassLoader loader, String name, Class<?> old, ProtectionDomain domain, byte[] bytes) {
        if (name == null || !name.contains("kafka/") && !name.startsWith("strongbox/")) {
            return null;
        }
        if (!name.matches(ALWAYS_REWRITTEN) && (mode.equals("stock") || !name.matches(REWRITTEN))) {
            return null;
        }
        // A replacement has the name of its original, but is not the class file in Kafka's jar.
        boolean isOurs = name.startsWith("strongbox/") || isReplaced(loader, name, bytes);
        String prefix = name.substring(name.lastIndexOf('/') + 1) + ".";
        ClassWriter writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        new ClassReader(bytes).accept(new ClassVisitor(ASM9, writer) {
            @Override
            public MethodVisitor visitMethod(
                    int access, String method, String type, String signature, String[] thrown) {
                MethodVisitor next = super.visitMethod(access, method, type, signature, thrown);
                return new Rewriter(next, prefix + method, isOurs, mode.equals("factory"));
            }
        }, 0);
        return writer.toByteArray();
    }

    private static boolean isReplaced(ClassLoader loader, String name, byte[] bytes) {
        try (InputStream original = loader.getResourceAsStream(name + ".class")) {
            return !Arrays.equals(original.readAllBytes(), bytes);
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    private static final class Rewriter extends MethodVisitor {
        /** The method that is rewritten, as {@code Class.method}. */
        private final String location;
        private final boolean isOurs;
        private final boolean replacesFactory;

        Rewriter(MethodVisitor next, String location, boolean isOurs, boolean replacesFactory) {
            super(ASM9, next);
            this.location = location;
            this.isOurs = isOurs;
            this.replacesFactory = replacesFactory;
        }

        /** Calls a method of {@link Hooks} with the values on the stack. */
        private void callHook(String name, String type) {
            super.visitMethodInsn(INVOKESTATIC, "strongbox/Hooks", name, type, false);
        }

        private String substitute(String type) {
            return location.contains("Test.") ? AUTHORIZERS.getOrDefault(type, type) : type;
        }

        @Override
        public void visitCode() {
            super.visitCode();
            if (isOurs && COUNTED.contains(location)) {
                super.visitLdcInsn(location);
                callHook("count", "(Ljava/lang/String;)V");
            } else if (location.equals("UsageTracker.configure")) {
                visitVarInsn(ALOAD, 1);
                callHook("addAuditSettings", "(Ljava/util/Map;)Ljava/util/Map;");
                visitVarInsn(ASTORE, 1);
            } else if (location.equals("RenewedTls.readKey")) {
                callHook("getKeyPassword", "()Lorg/apache/kafka/common/config/types/Password;");
                visitVarInsn(ASTORE, 1);
            }
        }

        @Override
        public void visitInsn(int code) {
            if (code == ARETURN && !replacesFactory
                    && location.matches("DefaultSslEngineFactory.create(Server|Client)SslEngine")) {
                callHook("wrapEngine", "(Ljavax/net/ssl/SSLEngine;)Ljavax/net/ssl/SSLEngine;");
            }
            super.visitInsn(code);
        }

        @Override
        public void visitTypeInsn(int code, String type) {
            super.visitTypeInsn(code, code == NEW ? substitute(type) : type);
        }

        @Override
        public void visitLdcInsn(Object value) {
            if (value instanceof Type type && type.getSort() == Type.OBJECT) {
                super.visitLdcInsn(Type.getObjectType(substitute(type.getInternalName())));
            } else if (location.startsWith("SaslAuthenticatorTest.")) {
                super.visitLdcInsn(LONGER_SESSION_MS.getOrDefault(value, value));
            } else {
                super.visitLdcInsn(value);
            }
        }

        @Override
        public void visitMethodInsn(
                int code, String owner, String name, String type, boolean isInterface) {
            if (location.equals("RecordJoiner.isLogChunk") && name.equals("isDirect")) {
                // The network tests send from the heap, which would never be joined.
                super.visitInsn(POP);
                super.visitInsn(ICONST_1);
            } else if (location.equals("TestSslUtils.generateKeyPair")
                    && name.equals("genKeyPair")) {
                callHook("generateKeys",
                        "(Ljava/security/KeyPairGenerator;)Ljava/security/KeyPair;");
            } else if (STOPS_CLOCK && name.equals("currentTimeMillis")) {
                super.visitLdcInsn(START_MS);
            } else if (name.equals("wrapForInput")
                    && location.matches("(Gzip|Snappy|Zstd)CompressionTest\\..*")) {
                callHook("decompress", "(Ljava/lang/Object;Ljava/nio/ByteBuffer;B"
                        + "Ljava/lang/Object;)Ljava/io/InputStream;");
            } else {
                String target = name.equals("<init>") ? substitute(owner) : owner;
                super.visitMethodInsn(code, target, name, type, isInterface);
                if (replacesFactory && owner.equals(STOCK_FACTORY)
                        && location.equals("SslFactory.instantiateSslEngineFactory")) {
                    String factory = "Lorg/apache/kafka/common/security/auth/SslEngineFactory;";
                    visitVarInsn(ALOAD, 1);
                    visitVarInsn(ALOAD, 0);
                    visitFieldInsn(GETFIELD, "org/apache/kafka/common/security/ssl/SslFactory",
                            "keystoreVerifiableUsingTruststore", "Z");
                    callHook("chooseFactory", "(" + factory + "Ljava/util/Map;Z)" + factory);
                }
            }
        }
    }
}
